<script lang="ts">
  import { getAdvice, type Advice } from '../../api/advice';
  import { FAST_MS, poll, type Polled } from '../../lib/poll.svelte';
  import { pollQueues, sum } from '../../lib/queues';
  import { href } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Problems from '../../ui/Problems.svelte';
  import CountsAge from '../queues/CountsAge.svelte';
  import QueueStats from '../queues/QueueStats.svelte';
  import QueueTable from '../queues/QueueTable.svelte';
  import Throughput from '../queues/Throughput.svelte';

  let { nodeAdvice }: { nodeAdvice: Polled<Advice | null> } = $props();

  const SHOWN_QUEUES = 6;
  const queues = pollQueues();
  const tenantAdvice = poll(getAdvice, FAST_MS);
  const sources = $derived([nodeAdvice, tenantAdvice]);
  const problems = $derived(sources.flatMap(({ data }) => data?.advice ?? []));
  const allChecked = $derived(
    sources.every(({ data, error }) => !error && (data === null || data?.complete)),
  );
  const largest = $derived(
    queues.data
      ?.toSorted((a, b) => (b.counts?.pending ?? 0) - (a.counts?.pending ?? 0))
      .slice(0, SHOWN_QUEUES),
  );
</script>

<Page title="Overview">
  {#snippet actions()}<CountsAge queues={queues.data} />{/snippet}
  {#if nodeAdvice.error}<Alert tone="warn">The nodes could not be checked: {nodeAdvice.error}</Alert>{/if}
  {#if tenantAdvice.error}<Alert tone="warn">
      The queues could not be checked: {tenantAdvice.error}
    </Alert>{/if}
  <Problems {problems} total={sum(sources, ({ data }) => data?.total)} />
  {#if allChecked && !problems.length}
    <Alert tone="good">
      <strong>Nothing needs attention.</strong>
      {session.rights?.own.restricted
        ? 'This covers the queues of which you may read every partition and group.'
        : 'No group is stuck or lagging, and there are no dead letters.'}
    </Alert>
  {/if}
  <Loaded from={queues}>
    {#snippet children(all)}
      <QueueStats queues={all} />
      <Throughput queues={all} />
      <Card title="Largest backlogs" flush>
        {#snippet actions()}<a href={href('queues')}>All queues</a>{/snippet}
        <QueueTable queues={largest ?? []} sort="Pending" />
      </Card>
    {/snippet}
  </Loaded>
</Page>
