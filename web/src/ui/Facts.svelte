<script lang="ts">
  let { facts }: { facts: Record<string, string> } = $props();
</script>

<dl>
  {#each Object.entries(facts) as [label, value] (label)}
    <dt class="muted">{label}</dt>
    <dd>{value}</dd>
  {/each}
</dl>

<style>
  dl {
    display: grid;
    grid-template-columns: max-content minmax(0, 1fr);
    gap: 6px 24px;
  }

  dd {
    overflow-wrap: anywhere;
    white-space: pre-wrap;
  }
</style>
