<!-- Requests name the held message, or a lease that does not exist, so they cannot affect a later one. -->
<script lang="ts">
  import { controlCursor, getHolds, type Hold } from '../../api/partitions';
  import { count, groupName, time } from '../../lib/format';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import { href } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Table, { type Column } from '../../ui/Table.svelte';

  let { queue }: { queue: string } = $props();

  const LIMIT = 200;
  const NO_LEASE = '00000000-0000-0000-0000-000000000000';
  const COLUMNS: Column<Hold>[] = [
    { title: 'Partition', sortBy: (row) => row.partition },
    { title: 'Group', sortBy: (row) => row.consumerGroup },
    { title: 'Since', sortBy: (row) => row.heldAt ?? undefined },
    { title: 'Error' },
    { title: 'Waiting', numeric: true, sortBy: (row) => row.messages },
    { title: 'Actions', numeric: true },
  ];
  const list = poll((signal) => getHolds(signal, queue, LIMIT), SLOW_MS);
  const total = $derived(list.data?.total ?? 0);

  async function release({ partition: name, consumerGroup }: Hold) {
    await controlCursor({ queue, name }, consumerGroup, 'release', { leaseId: NO_LEASE });
    return `Released ${name} for ${groupName(consumerGroup)}.`;
  }

  async function settle({ partition: name, consumerGroup, offset }: Hold, how: 'skip' | 'dead-letter') {
    await controlCursor({ queue, name }, consumerGroup, how, { offset });
    return `${how === 'skip' ? 'Skipped' : 'Dead-lettered'} offset ${count(offset)} of ${name}.`;
  }
</script>

<Card
  title="Held partitions"
  note={total > LIMIT ? `The first ${LIMIT} of ${count(total)}` : undefined}
  flush
>
  <Loaded from={list}>
    {#snippet children({ holds })}
      <Table rows={holds} columns={COLUMNS} key={(row) => JSON.stringify([row.partition, row.consumerGroup])}>
        {#snippet cells(hold)}
          {const { partition } = $derived(hold)}
          {const message = $derived(`offset ${count(hold.offset)} of ${partition}`)}
          <td><a href={href('partition', { queue, partition })}>{partition}</a></td>
          <td>{groupName(hold.consumerGroup)}</td>
          <td>{hold.heldAt && time(hold.heldAt)}</td>
          <td class="wide" title={hold.error}>{hold.error}</td>
          <td class="numeric">{count(hold.messages)}</td>
          <td class="numeric">
            {#if session.may('configure', { queue, partition, group: hold.consumerGroup })}
              <Action label="Release" title="Release {partition}?" run={() => release(hold)}>
                <p>
                  {hold.retained
                    ? 'The message is delivered again, with all its retries.'
                    : 'Retention has removed the message that failed. The group continues without it.'}
                </p>
              </Action>
            {/if}
            {#if session.may('configure', { queue, partition, group: hold.consumerGroup }) && hold.retained}
              <Action
                label="Dead-letter"
                title="Dead-letter {message}?"
                run={() => settle(hold, 'dead-letter')}
              >
                <p>The group continues with the next message. You can redrive this one later.</p>
              </Action>
              <Action label="Skip" title="Skip {message}?" kind="danger" run={() => settle(hold, 'skip')}>
                <p>The group continues with the next message, and no dead letter is kept.</p>
              </Action>
            {/if}
          </td>
        {/snippet}
        {#snippet empty()}<Empty title="No held partitions">
            If onExhausted is hold, a partition waits here after a message's last retry.
          </Empty>{/snippet}
      </Table>
    {/snippet}
  </Loaded>
</Card>
