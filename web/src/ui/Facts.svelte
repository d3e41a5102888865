<script lang="ts">
  /** Facts without a value are left out. */
  let { facts }: { facts: Record<string, string | null | undefined> } = $props();
</script>

<dl>
  {#each Object.entries(facts).filter(([, value]) => typeof value === 'string') as [label, value] (label)}
    <dt class="muted">{label}</dt>
    <dd>{value}</dd>
  {/each}
</dl>

<style>
  dl {
    display: grid;
    grid-template-columns: minmax(7em, max-content) minmax(0, 1fr);
    gap: 6px 24px;
  }

  dd {
    overflow-wrap: anywhere;
    white-space: pre-wrap;
  }
</style>
