<script lang="ts">
  import { getConsumers, type Consumer } from '../../api/groups';
  import { count, duration, INCOMPLETE, UNKNOWN } from '../../lib/format';
  import { FAST_MS, poll } from '../../lib/poll.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Table, { type Column } from '../../ui/Table.svelte';

  let { queue, group, kafka }: { queue: string; group: string; kafka: boolean } = $props();

  const IDENTITY: Column<Consumer>[] = [
    { title: 'Name', sortBy: (row) => row.name ?? '' },
    { title: 'Address', sortBy: (row) => row.address },
    { title: 'Token subject' },
  ];
  const POPS: Column<Consumer>[] = [
    { title: 'Leased partitions', numeric: true, sortBy: (row) => row.leasedPartitions },
    { title: 'Waiting pops', numeric: true },
    { title: 'Delivered', numeric: true, sortBy: (row) => row.delivered },
  ];
  const IDLE: Column<Consumer> = { title: 'Idle', numeric: true, sortBy: (row) => row.idleSeconds };
  const active = poll((signal) => getConsumers(signal, group, queue), FAST_MS);
</script>

<Card title="Active consumers" note={active.data?.complete === false ? INCOMPLETE : undefined} flush>
  <Loaded from={active}>
    {#snippet children({ consumers })}
      <Table
        rows={consumers}
        columns={kafka ? [...IDENTITY, { ...IDLE, title: 'Since heartbeat' }] : [...IDENTITY, ...POPS, IDLE]}
        key={({ name, address, subject }) => JSON.stringify([name, address, subject])}
        sort="Name"
      >
        {#snippet cells(row)}
          <td>{row.name ?? '(no name)'}</td>
          <td>{row.address}</td>
          <td>{row.subject ?? UNKNOWN}</td>
          {#if !kafka}
            <td class="numeric">{count(row.leasedPartitions)}</td>
            <td class="numeric">{count(row.waitingPops)}</td>
            <td class="numeric">{count(row.delivered)}</td>
          {/if}
          <td class="numeric">{duration(row.idleSeconds)}</td>
        {/snippet}
        {#snippet empty()}
          <Empty title="No active consumers">
            {kafka
              ? 'None has sent a heartbeat in the last minute.'
              : 'None has popped in the last minute or holds a lease.'}
          </Empty>
        {/snippet}
      </Table>
    {/snippet}
  </Loaded>
</Card>
