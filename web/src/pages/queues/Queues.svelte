<script lang="ts">
  import { configureQueue } from '../../api/queues';
  import { count } from '../../lib/format';
  import { matches, pollQueues } from '../../lib/queues';
  import { href, route } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Field from '../../ui/Field.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Search from '../../ui/Search.svelte';
  import CountsAge from './CountsAge.svelte';
  import QueueStats from './QueueStats.svelte';
  import QueueTable from './QueueTable.svelte';

  const queues = pollQueues();
  const search = $derived(route.param('search'));
  let name = $state('');

  async function create() {
    if (queues.data?.some((queue) => queue.name === name)) throw new Error('This queue already exists.');
    await configureQueue(name, {});
    route.go(href('queues', { queue: name, tab: 'options' }));
    return `Created ${name}.`;
  }
</script>

<Page title="Queues">
  {#snippet actions()}
    <CountsAge queues={queues.data} />
    {#if session.may('configure', {}, 'queue')}
      <Action label="Create queue" title="Create a queue" kind="solid" run={create}>
        <Field label="Name"><input required bind:value={name} /></Field>
      </Action>
    {/if}
  {/snippet}
  <Loaded from={queues}>
    {#snippet children(all)}
      {const found = $derived(
        all.filter((queue) => matches(search, queue.name, queue.namespace, queue.task)),
      )}
      <QueueStats queues={found} />
      <Card title={search ? 'Matching queues' : 'All queues'} note={count(found.length)} flush>
        {#snippet actions()}<Search param="search" label="Name, namespace or task" />{/snippet}
        {#if search && !found.length}
          <Empty title="No queue matches" />
        {:else}
          <QueueTable queues={found} sort="Queue" />
        {/if}
      </Card>
    {/snippet}
  </Loaded>
</Page>
