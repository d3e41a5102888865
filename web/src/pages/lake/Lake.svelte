<script lang="ts">
  import { getLake } from '../../api/lake';
  import { FAST_MS, poll } from '../../lib/poll.svelte';
  import { matches } from '../../lib/queues';
  import { href, route } from '../../lib/route.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Search from '../../ui/Search.svelte';
  import Attention from '../overview/Attention.svelte';
  import BucketCard from './BucketCard.svelte';
  import LakeQueue from './LakeQueue.svelte';
  import LakeTable from './LakeTable.svelte';

  const lake = poll(getLake, FAST_MS);
  const name = $derived(route.param('queue'));
</script>

<Page
  title={name || 'Lake'}
  subtitle={name ? undefined : 'The sink copies each queue into a bucket, one time window after another.'}
  parent={name ? { title: 'Lake', href: href('lake') } : undefined}
>
  <Loaded from={lake}>
    {#snippet children(loaded)}
      {const queue = $derived(loaded.queues.find((one) => one.name === name))}
      <Attention queue={name} only={({ rule }) => rule.startsWith('lake_')} />
      {#if queue}
        <LakeQueue {name} {queue} lake={loaded} />
      {:else if name}
        <Empty title="This queue is not in the lake">The sink's list of queues does not include it.</Empty>
      {:else}
        {#if loaded.configured}
          <Card title="Queues" note="The mark on a lag is its alarm level." flush>
            {#snippet actions()}<Search param="search" label="Queue" />{/snippet}
            <LakeTable
              queues={loaded.queues.filter((one) => matches(route.param('search'), one.name))}
              alarmSeconds={loaded.lagAlarmSeconds ?? Infinity}
            />
          </Card>
        {/if}
        <BucketCard lake={loaded} />
      {/if}
    {/snippet}
  </Loaded>
</Page>
