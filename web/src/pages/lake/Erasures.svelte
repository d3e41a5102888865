<script lang="ts">
  import { getErasures } from '../../api/erasures';
  import { count, time } from '../../lib/format';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import { href } from '../../lib/route.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Table from '../../ui/Table.svelte';
  import { erasureStatus, lakeProgress } from '../partition/erasure';

  let { queue }: { queue: string } = $props();

  const COLUMNS = ['Partition', 'Status', 'Requested', 'Ended', 'Lake'].map((title) => ({ title }));
  const list = poll((signal) => getErasures(signal, queue), SLOW_MS);
  const { erasures, total } = $derived(list.data ?? { erasures: [], total: 0 });
</script>

<Card
  title="Erasures"
  note={total > erasures.length ? `${count(erasures.length)} of ${count(total)}` : undefined}
  flush
>
  <Loaded from={list}>
    <Table rows={erasures} columns={COLUMNS} key={(erasure) => erasure.partition} pageRows={10}>
      {#snippet cells(erasure)}
        <td><a href={href('partition', { queue, partition: erasure.partition })}>{erasure.partition}</a></td>
        <td><Badge {...erasureStatus(erasure)} /></td>
        <td>{time(erasure.erasedBefore)}</td>
        <td>{time(erasure.completedAt)}</td>
        <td title={lakeProgress(erasure)}>{lakeProgress(erasure)}</td>
      {/snippet}
      {#snippet empty()}<Empty title="No erasures">To erase an entity, open its partition.</Empty>{/snippet}
    </Table>
  </Loaded>
</Card>
