<script lang="ts">
  import type { Tone } from './tone';

  interface Stat {
    label: string;
    value: string;
    note?: string;
    tone?: Tone | false;
  }
  let { stats }: { stats: Stat[] } = $props();
</script>

<dl>
  {#each stats as { label, value, note, tone } (label)}
    <div>
      <dt class="muted">{label}</dt>
      <dd class={['value', tone, tone && 'toned']}>{value}</dd>
      {#if note}<dd class="note muted">{note}</dd>{/if}
    </div>
  {/each}
</dl>

<style>
  dl {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(150px, 1fr));
    overflow: hidden;
    border: 1px solid var(--line);
    border-radius: 8px;
    background: var(--surface);
  }

  div {
    padding: 12px var(--gap);
    box-shadow:
      1px 0 var(--line),
      0 1px var(--line);
    overflow-wrap: anywhere;
  }

  dt,
  .note {
    font-size: 0.8125rem;
  }

  .value {
    font-size: 1.375rem;
    font-weight: 600;
  }
</style>
