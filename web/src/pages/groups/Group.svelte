<script lang="ts">
  import { GROUP_KINDS } from '../../api/groups';
  import { LIMITS } from '../../api/queues';
  import { count, duration, groupName } from '../../lib/format';
  import { groupsOf, isLagging, pollQueues } from '../../lib/queues';
  import { href, route } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Stats from '../../ui/Stats.svelte';
  import Attention from '../overview/Attention.svelte';
  import CountsAge from '../queues/CountsAge.svelte';
  import Pause from '../queues/Pause.svelte';
  import Consumers from './Consumers.svelte';
  import DeleteGroup from './DeleteGroup.svelte';
  import LagHistory from './LagHistory.svelte';
  import Limits from './Limits.svelte';
  import Seek from './Seek.svelte';

  let { queue, group }: { queue: string; group: string } = $props();

  const queues = pollQueues(() => queue);
  const backlog = $derived(groupsOf(queues.data ?? []).find(({ name }) => name === group));
  const kafka = $derived(backlog?.kind === 'kafka');
</script>

<Page
  title={groupName(group)}
  subtitle="A {backlog?.kind ? GROUP_KINDS[backlog.kind] : 'consumer group'} of {queue}"
  parent={{ title: queue, href: href('queues', { queue }) }}
>
  {#snippet actions()}
    <CountsAge queues={queues.data} />
    {#if backlog?.oldestPartition}
      <a href={href('partition', { queue, partition: backlog.oldestPartition, group })}>
        Partition furthest behind
      </a>
    {/if}
    {#if queues.data?.length && !kafka}<Pause {queue} {group} />{/if}
    {#if backlog && session.may('configure', { queue, group })}<Seek {queue} {group} {kafka} />{/if}
    {#if backlog && session.may('remove', { queue, group })}<DeleteGroup
        {queue}
        {group}
        ondeleted={() => route.go(href('groups'))}
      />{/if}
  {/snippet}
  <Loaded from={queues}>
    {#snippet children(found)}
      {#if backlog}
        <Attention
          {queue}
          only={(problem) => (problem.group ? problem.group === group : problem.rule === 'paused')}
        />
        <Stats
          stats={[
            { label: 'Lag', value: duration(backlog.lagSeconds), tone: isLagging(backlog) && 'warn' },
            {
              label: 'Pending',
              value: count(backlog.pending),
              note: backlog.limitedBy && LIMITS[backlog.limitedBy],
            },
            { label: 'Leased', value: count(backlog.processing) },
            { label: 'Partitions behind', value: count(backlog.partitionsPending) },
          ]}
        />
        <LagHistory {queue} {group} />
        <Consumers {queue} {group} {kafka} />
        {#if !kafka && session.may('read', { queue })}<Limits {queue} {group} />{/if}
      {:else if found.every(({ counts }) => counts)}
        <Empty title="This group does not exist">It may have been deleted.</Empty>
      {/if}
    {/snippet}
  </Loaded>
</Page>
