<script lang="ts">
  import { configureQueue, deleteQueue, purgeQueue } from '../../api/queues';
  import { plural } from '../../lib/format';
  import { groupsOf, pollQueues } from '../../lib/queues';
  import { href, route } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Tabs from '../../ui/Tabs.svelte';
  import GroupTable from '../groups/GroupTable.svelte';
  import Messages from '../messages/Messages.svelte';
  import Push from '../messages/Push.svelte';
  import SearchForm from '../messages/SearchForm.svelte';
  import Attention from '../overview/Attention.svelte';
  import CountsAge from './CountsAge.svelte';
  import DeleteMessages from './DeleteMessages.svelte';
  import Holds from './Holds.svelte';
  import Options from './Options.svelte';
  import Partitions from './Partitions.svelte';
  import Pause from './Pause.svelte';
  import QueueStats from './QueueStats.svelte';
  import Throughput from './Throughput.svelte';

  let { name }: { name: string } = $props();

  const tabs = $derived({
    activity: 'Activity',
    partitions: 'Partitions',
    ...(session.may('read', { queue: name }) && { holds: 'Holds' }),
    messages: 'Messages',
    search: 'Search',
    options: 'Options',
  });
  const queues = pollQueues(() => name);
  const queue = $derived(queues.data?.[0]);
  const tab = $derived(route.param('tab') || 'activity');
  const labels = $derived([
    queue?.namespace && `Namespace ${queue.namespace}`,
    queue?.task && `Task ${queue.task}`,
    queue?.topic?.partitioning === 'key' && 'Kafka topic, partitioned by key',
    queue?.topic?.partitioning === 'number' &&
      `Kafka topic with ${plural(queue.topic.partitions, 'partition')}`,
  ]);

  async function purge(force: boolean) {
    const { messages } = await purgeQueue(name, force);
    return `Purged ${plural(messages, 'message')} from ${name}.`;
  }

  async function remove() {
    const deleted = name;
    await deleteQueue(deleted);
    route.go(href('queues'));
    return `Deleted ${deleted}.`;
  }
</script>

<Page
  title={name}
  subtitle={labels.filter(Boolean).join(' · ')}
  parent={{ title: 'Queues', href: href('queues') }}
>
  {#snippet actions()}
    <CountsAge queues={queues.data} />
    {#if queue?.deadLetters}<a href={href('dead-letters', { queue: name })}>Dead letters</a>{/if}
    {#if queue}<Pause queue={name} />{/if}
    {#if queue && session.may('remove', { queue: name })}
      <DeleteMessages label="Purge" title="Purge {name}?" confirmWith={name} run={purge}>
        <p>
          This deletes all its messages, consumed or not. Options, groups, timers and dead letters stay. It
          cannot be undone.
        </p>
      </DeleteMessages>
      <Action label="Delete queue" title="Delete {name}?" kind="danger" confirmWith={name} run={remove}>
        <p>This deletes its messages, dead letters and group positions. It cannot be undone.</p>
      </Action>
    {/if}
    {#if queue && session.may('push', { queue: name }, 'partition')}<Push queue={name} />{/if}
  {/snippet}
  <Loaded from={queues}>
    {#snippet children(found)}
      {#if queue}
        <QueueStats queues={found} />
        <Tabs {tabs} current={tab} link={(next) => href('queues', { queue: name, tab: next })} />
        {#if tab === 'partitions'}
          <Partitions queue={name} />
        {:else if tab === 'holds'}
          <Holds queue={name} />
        {:else if tab === 'messages'}
          <Messages queue={name} />
        {:else if tab === 'search'}
          <SearchForm queue={name} />
        {:else if tab === 'options'}
          <Options
            title="Options"
            owner={name}
            resource={{ queue: name }}
            schema="OptionChanges"
            stored={{ ...queue.options, namespace: queue.namespace ?? '', task: queue.task ?? '' }}
            write={(changes) => configureQueue(name, changes)}
          />
        {:else}
          <Attention queue={name} />
          <Throughput queues={found} only={name} />
          <Card title="Consumer groups" flush><GroupTable groups={groupsOf(found)} /></Card>
        {/if}
      {:else}
        <Empty title="This queue does not exist">
          It may have been deleted{session.rights?.own.restricted ? ', or your grants may hide it' : ''}.
        </Empty>
      {/if}
    {/snippet}
  </Loaded>
</Page>
