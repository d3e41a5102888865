<script lang="ts">
  import type { Cluster } from '../../api/cluster';
  import { getLake } from '../../api/lake';
  import { plural } from '../../lib/format';
  import { poll, SLOW_MS, type Polled } from '../../lib/poll.svelte';
  import { clusterProblems, lakeProblems, queueProblems } from '../../lib/problems';
  import { pollQueues } from '../../lib/queues';
  import { href } from '../../lib/route.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Problems from '../../ui/Problems.svelte';
  import CountsAge from '../queues/CountsAge.svelte';
  import QueueStats from '../queues/QueueStats.svelte';
  import QueueTable from '../queues/QueueTable.svelte';
  import Throughput from '../queues/Throughput.svelte';

  let { cluster }: { cluster: Polled<Cluster | null> } = $props();

  const SHOWN_QUEUES = 6;
  const queues = pollQueues();
  const lake = poll(getLake, SLOW_MS);

  const problems = $derived([
    ...(cluster.data ? clusterProblems(cluster.data) : []),
    ...(lake.data ? lakeProblems(lake.data) : []),
    ...queueProblems(queues.data ?? []),
  ]);
  const allChecked = $derived(
    [cluster, lake, queues].every(({ data, error }) => data !== undefined && !error) &&
      queues.data?.every((queue) => queue.counts),
  );
  const largest = $derived(
    queues.data
      ?.toSorted((a, b) => (b.counts?.pending ?? 0) - (a.counts?.pending ?? 0))
      .slice(0, SHOWN_QUEUES),
  );
</script>

<Page title="Overview">
  {#snippet actions()}<CountsAge queues={queues.data} />{/snippet}
  <Loaded from={queues}>
    {#snippet children(all)}
      {#if cluster.error}<Alert tone="warn">The nodes could not be checked: {cluster.error}</Alert>{/if}
      {#if lake.error}<Alert tone="warn">The lake could not be checked: {lake.error}</Alert>{/if}
      {#if problems.length}
        <Card title="Needs attention" note={plural(problems.length, 'problem')} flush>
          <Problems {problems} />
        </Card>
      {:else if allChecked}
        <Alert tone="good">
          <strong>Nothing needs attention.</strong> No group is lagging, and there are no dead letters.
        </Alert>
      {/if}
      <QueueStats queues={all} />
      <Throughput queues={all} />
      <Card title="Largest backlogs" flush>
        {#snippet actions()}<a href={href('queues')}>All queues</a>{/snippet}
        <QueueTable queues={largest ?? []} sort="Pending" />
      </Card>
    {/snippet}
  </Loaded>
</Page>
