<script lang="ts">
  import { GROUP_KINDS } from '../../api/groups';
  import { LIMITS } from '../../api/queues';
  import { count, groupName, UNKNOWN } from '../../lib/format';
  import { isLagging, type GroupOnQueue } from '../../lib/queues';
  import { href } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Table, { type Column } from '../../ui/Table.svelte';
  import Lag from '../queues/Lag.svelte';
  import DeleteGroup from './DeleteGroup.svelte';
  import Seek from './Seek.svelte';

  let { groups }: { groups: GroupOnQueue[] } = $props();

  const COLUMNS: Column<GroupOnQueue>[] = [
    { title: 'Group', sortBy: (group) => group.name },
    { title: 'Queue', sortBy: (group) => group.queue },
    { title: 'Status' },
    { title: 'Lag', numeric: true, sortBy: (group) => group.lagSeconds },
    { title: 'Pending', numeric: true, sortBy: (group) => group.pending },
    { title: 'Leased', numeric: true, sortBy: (group) => group.processing },
    { title: 'Partitions behind', numeric: true, sortBy: (group) => group.partitionsPending },
    { title: 'Furthest behind' },
    { title: '' },
  ];

  function statusOf(group: GroupOnQueue) {
    if (group.paused) return { text: 'Paused', tone: 'warn' } as const;
    if (group.limitedBy)
      return {
        text: LIMITS[group.limitedBy],
        tone: group.limitedBy === 'hold' || isLagging(group) ? 'warn' : 'neutral',
      } as const;
    if (isLagging(group)) return { text: 'Lagging', tone: 'warn' } as const;
    if (group.processing) return { text: 'Consuming', tone: 'accent' } as const;
    return group.pending ? ({ text: 'Behind' } as const) : ({ text: 'Up to date', tone: 'good' } as const);
  }
</script>

<Table rows={groups} columns={COLUMNS} key={({ name, queue }) => JSON.stringify([name, queue])} sort="Lag">
  {#snippet cells(group)}
    {const { name, queue, oldestPartition: partition } = $derived(group)}
    <td>
      <a href={href('groups', { queue, group: name })}>{groupName(name)}</a>
      {#if group.kind}<Badge text={GROUP_KINDS[group.kind]} />{/if}
    </td>
    <td><a href={href('queues', { queue })}>{queue}</a></td>
    <td><Badge {...statusOf(group)} /></td>
    <Lag backlog={group} />
    <td class="numeric">{count(group.pending)}</td>
    <td class="numeric">{count(group.processing)}</td>
    <td class="numeric">{count(group.partitionsPending)}</td>
    <td>
      {#if partition}<a href={href('partition', { queue, partition })}>
          {partition}
        </a>{:else}{UNKNOWN}{/if}
    </td>
    <td class="numeric">
      {#if session.may('configure', { queue, group: name })}<Seek
          group={name}
          {queue}
          kafka={group.kind === 'kafka'}
        />{/if}
      {#if session.may('remove', { queue, group: name })}<DeleteGroup group={name} {queue} />{/if}
    </td>
  {/snippet}
  {#snippet empty()}<Empty title="No consumer groups">A group is created by its first pop.</Empty>{/snippet}
</Table>
