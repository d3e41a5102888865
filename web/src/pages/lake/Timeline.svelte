<!-- One bar for each window, oldest first. The table below it has the same data. -->
<script lang="ts">
  import type { LakeWindow } from '../../api/lake';
  import { plural, time } from '../../lib/format';

  let { windows }: { windows: LakeWindow[] } = $props();

  const most = $derived(Math.max(1, ...windows.map(({ records }) => records)));
</script>

<div class="timeline">
  <div class="bars" role="img" aria-label="Records per window, up to {most}">
    {#each windows as { k, end, records, lostRecords } (k)}
      <i
        class={lostRecords ? 'bad' : 'accent'}
        style:height="{(100 * records) / most}%"
        title="Window {k}: {plural(records, 'record')}, through {time(end)}"
      ></i>
    {/each}
  </div>
  <div class="axis muted"><span>{time(windows[0]?.end)}</span><span>{time(windows.at(-1)?.end)}</span></div>
</div>

<style>
  .timeline {
    padding: 0 var(--gap) 12px;
  }

  .bars {
    display: flex;
    align-items: end;
    gap: 3px;
    height: 90px;
    border-bottom: 1px solid var(--line-strong);
  }

  i {
    flex: 1;
    min-height: 2px;
    border-radius: 2px 2px 0 0;
    background: var(--tone);
    opacity: 0.6;
  }

  i:hover {
    opacity: 1;
  }

  .axis {
    display: flex;
    justify-content: space-between;
    margin-top: 4px;
    font-size: 0.75rem;
  }
</style>
