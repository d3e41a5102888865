<script lang="ts">
  import { getBusiestPartitions, type Partition } from '../../api/queues';
  import { count, duration } from '../../lib/format';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import { href, route } from '../../lib/route.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Table, { type Column } from '../../ui/Table.svelte';

  let { queue }: { queue: string } = $props();

  const LIMIT = 200;
  const COLUMNS: Column<Partition>[] = [
    { title: 'Partition', sortBy: (row) => row.partition },
    { title: 'Pending', numeric: true, sortBy: (row) => row.pending - row.processing },
    { title: 'Leased', numeric: true, sortBy: (row) => row.processing },
    { title: 'Oldest', numeric: true, sortBy: (row) => row.lagSeconds ?? undefined },
  ];
  const busiest = poll((signal) => getBusiestPartitions(signal, queue, LIMIT), SLOW_MS);
  const note = $derived.by(() => {
    if (busiest.data?.partitions.length !== LIMIT) return undefined;
    const among = busiest.data.truncated ? ', among the first QUEEN_DASH_SIZES_MAX' : '';
    return `The ${LIMIT} with the largest backlog${among}`;
  });

  let wanted = $state('');

  function open(event: SubmitEvent) {
    event.preventDefault();
    route.go(href('partition', { queue, partition: wanted }));
  }
</script>

<Card title="Partitions" {note} flush>
  {#snippet actions()}
    <form class="row" onsubmit={open}>
      <input
        aria-label="Partition name"
        placeholder="Partition name"
        autocapitalize="off"
        required
        bind:value={wanted}
      />
      <button>Open</button>
    </form>
  {/snippet}
  <Loaded from={busiest}>
    {#snippet children({ partitions })}
      <Table rows={partitions} columns={COLUMNS} key={(row) => row.id} sort="Pending">
        {#snippet cells({ partition, pending, processing, lagSeconds })}
          <td class="wide">
            <a href={href('partition', { queue, partition })}>{partition}</a>
          </td>
          <td class="numeric">{count(pending - processing)}</td>
          <td class="numeric">{count(processing)}</td>
          <td class="numeric">{duration(lagSeconds)}</td>
        {/snippet}
        {#snippet empty()}<Empty title="No partitions">
            A partition is created by its first push.
          </Empty>{/snippet}
      </Table>
    {/snippet}
  </Loaded>
</Card>
