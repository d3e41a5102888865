<script lang="ts">
  import type { LakeQueue } from '../../api/lake';
  import { bytes, count, duration, time, UNKNOWN } from '../../lib/format';
  import { href } from '../../lib/route.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Meter from '../../ui/Meter.svelte';
  import Table, { type Column } from '../../ui/Table.svelte';
  import { currentError, latestStatusOf, statusOf } from './status';

  let { queues, alarmSeconds }: { queues: LakeQueue[]; alarmSeconds: number } = $props();

  const ALARM_AT = 0.75; // of the width of a meter
  const TABLE_COLUMNS: Column<LakeQueue>[] = [
    { title: 'Rows', numeric: true, sortBy: (queue) => queue.contents?.rows },
    { title: 'Files', numeric: true, sortBy: (queue) => queue.contents?.files },
    { title: 'Size', numeric: true, sortBy: (queue) => queue.contents?.bytes },
  ];
  const hasTables = $derived(queues.some((queue) => queue.contents));
  const hasLatest = $derived(queues.some((queue) => queue.latest));
  const columns = $derived<Column<LakeQueue>[]>([
    { title: 'Queue', sortBy: (queue) => queue.name },
    { title: 'Status', sortBy: (queue) => statusOf(queue).text },
    { title: 'Lag', sortBy: (queue) => -(queue.lagSeconds ?? 0) },
    { title: 'Owner', sortBy: (queue) => queue.ownerNode ?? undefined },
    { title: 'Complete through' },
    { title: 'Windows', numeric: true, sortBy: (queue) => queue.lastWindow?.k },
    ...(hasTables ? TABLE_COLUMNS : []),
    ...(hasLatest ? [{ title: 'Latest table', sortBy: (queue: LakeQueue) => queue.latest?.phase }] : []),
    { title: 'Lost', numeric: true, sortBy: (queue) => queue.recordsLost },
    { title: 'Skipped', numeric: true, sortBy: (queue) => queue.recordsSkipped },
    { title: 'Error' },
  ]);
</script>

<Table rows={queues} {columns} key={(queue) => queue.name} sort="Queue">
  {#snippet cells(queue)}
    <td><a href={href('lake', { queue: queue.name })}>{queue.name}</a></td>
    <td><Badge {...statusOf(queue)} /></td>
    <td>
      <Meter
        share={((queue.lagSeconds ?? 0) / alarmSeconds) * ALARM_AT}
        limit={ALARM_AT}
        tone={queue.healthy === false ? 'bad' : 'good'}
        text="{duration(queue.lagSeconds)} of {duration(alarmSeconds)}"
      />
    </td>
    <td>{queue.ownerNode ? `Node ${queue.ownerNode}` : UNKNOWN}</td>
    <td>{time(queue.lastWindow?.end)}</td>
    <td class="numeric">{count(queue.lastWindow?.k ?? 0)}</td>
    {#if hasTables}
      <td class="numeric">{count(queue.contents?.rows)}</td>
      <td class="numeric">{count(queue.contents?.files)}</td>
      <td class="numeric">{bytes(queue.contents?.bytes)}</td>
    {/if}
    {#if hasLatest}
      <td>
        {#if queue.latest}<Badge {...latestStatusOf(queue.latest)} />{:else}{UNKNOWN}{/if}
      </td>
    {/if}
    <td class={['numeric', queue.recordsLost > 0 && 'bad toned']}>{count(queue.recordsLost)}</td>
    <td class={['numeric', queue.recordsSkipped > 0 && 'warn toned']}>{count(queue.recordsSkipped)}</td>
    <td title={currentError(queue)}>{currentError(queue) ?? UNKNOWN}</td>
  {/snippet}
  {#snippet empty()}<Empty title="No queues">
      The sink has no queue, or none matches the filter.
    </Empty>{/snippet}
</Table>
