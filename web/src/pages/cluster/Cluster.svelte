<script lang="ts">
  import type { Cluster } from '../../api/cluster';
  import { count } from '../../lib/format';
  import type { Polled } from '../../lib/poll.svelte';
  import { clusterProblems } from '../../lib/problems';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Problems from '../../ui/Problems.svelte';
  import Stats from '../../ui/Stats.svelte';
  import NodeTable from './NodeTable.svelte';

  let { cluster }: { cluster: Polled<Cluster | null> } = $props();
</script>

<Page title="Cluster" subtitle="The nodes are shared by all tenants.">
  <Loaded from={cluster}>
    {#snippet children(loaded)}
      {#if loaded}
        {const { leaderId, term, voters, members } = $derived(loaded)}
        {const problems = $derived(clusterProblems(loaded))}
        {const up = $derived(members.filter((node) => node.reachable && node.role === 'voter').length)}
        {const majority = $derived(Math.floor(voters.length / 2) + 1)}
        {#if problems.length}<Card title="Needs attention" flush><Problems {problems} /></Card>{/if}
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
              note: 'before writes stop',
            },
            {
              label: 'Learners',
              value: count(members.filter((node) => node.role === 'learner').length),
              note: 'replicas without a vote',
            },
          ]}
        />
        <Card title="Nodes" note="The mark on a disk is where pushes are rejected." flush>
          <NodeTable nodes={members} />
        </Card>
      {:else}
        <Empty title="Only operators can see the nodes">Your credential is limited to one tenant.</Empty>
      {/if}
    {/snippet}
  </Loaded>
</Page>
