<script lang="ts">
  import type { Advice } from '../../api/advice';
  import { getCluster, getJobs } from '../../api/cluster';
  import { count } from '../../lib/format';
  import { FAST_MS, poll, SLOW_MS, type Polled } from '../../lib/poll.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Problems from '../../ui/Problems.svelte';
  import Stats from '../../ui/Stats.svelte';
  import JobTable from './JobTable.svelte';
  import NodeTable from './NodeTable.svelte';
  import Placement from './Placement.svelte';

  let { nodeAdvice }: { nodeAdvice: Polled<Advice | null> } = $props();

  const cluster = poll(async (signal) => (session.can.readNodes ? getCluster(signal) : null), FAST_MS);
  const jobs = poll(async (signal) => (session.can.readNodes ? getJobs(signal) : []), SLOW_MS);
</script>

<Page title="Cluster" subtitle="The nodes are shared by all tenants.">
  <Loaded from={cluster}>
    {#snippet children(loaded)}
      {#if loaded}
        {const { leaderId, term, voters, members, placement } = $derived(loaded)}
        {const up = $derived(members.filter((node) => node.reachable && node.role === 'voter').length)}
        {const majority = $derived(Math.floor(voters.length / 2) + 1)}
        <Problems problems={nodeAdvice.data?.advice ?? []} />
        <Stats
          stats={[
            {
              label: 'Leader',
              value: leaderId ? `Node ${leaderId}` : 'None',
              note: `term ${count(term)}`,
              tone: !leaderId && 'bad',
            },
            {
              label: 'Voters reachable',
              value: `${up} of ${voters.length}`,
              note: `a majority is ${majority}`,
              tone: up < voters.length && 'bad',
            },
            {
              label: 'Failures tolerated',
              value: count(Math.max(up - majority, 0)),
              note: placement ? 'by group 0' : 'before writes stop',
            },
            {
              label: 'Learners',
              value: count(members.filter((node) => node.role === 'learner').length),
              note: 'replicas without a vote',
            },
          ]}
        />
        <Card
          title="Nodes"
          note="{placement
            ? 'Roles and logs are those of group 0. '
            : ''}The lag is that of a node's worst Raft group. The mark on a disk is where pushes are rejected."
          flush
        >
          <NodeTable nodes={members} />
        </Card>
        {#if placement && session.access?.listener === 'broker' && session.can.remove}<Placement />{/if}
        <Card title="Background jobs" note="Of this node, since it started." flush>
          <Loaded from={jobs}>
            {#snippet children(listed)}<JobTable jobs={listed} />{/snippet}
          </Loaded>
        </Card>
      {:else}
        <Empty title="Only operators can see the nodes">Your credential is limited to one tenant.</Empty>
      {/if}
    {/snippet}
  </Loaded>
</Page>
