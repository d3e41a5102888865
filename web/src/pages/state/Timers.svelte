<script lang="ts">
  import { getQueues } from '../../api/queues';
  import { cancelTimer, getTimers } from '../../api/state';
  import { count, time, UNKNOWN } from '../../lib/format';
  import { FAST_MS, poll } from '../../lib/poll.svelte';
  import { route } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import CursorPager from '../../ui/CursorPager.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Search from '../../ui/Search.svelte';
  import Table from '../../ui/Table.svelte';

  const COLUMNS = [
    { title: 'Timer' },
    { title: 'Due' },
    { title: 'Partition' },
    { title: 'Attempts', numeric: true },
    { title: 'Last error' },
    { title: '' },
  ];

  // The names are only suggestions, because a timer's queue need not exist yet.
  const queues = poll(getQueues, Infinity);
  const queue = $derived(route.param('queue'));
  const readable = $derived(queue && session.may('read', { timers: queue }, 'key'));
  const page = poll(
    async (signal) => (readable ? getTimers(signal, queue, route.param('after')) : null),
    FAST_MS,
  );

  async function cancel(key: string) {
    await cancelTimer(queue, key);
    return `Deleted the timer ${key}.`;
  }
</script>

<Card title="Pending timers" flush>
  {#snippet actions()}
    <Search param="queue" label="Queue" delayMs={300} suggestions={queues.data?.map(({ name }) => name)} />
  {/snippet}
  <Loaded from={page}>
    {#snippet children(loaded)}
      {#if loaded}
        <Table rows={loaded.rows} columns={COLUMNS} key={(timer) => timer.timerKey}>
          {#snippet cells({ timerKey, deliverAt, partition, attempts, lastError })}
            <td>{timerKey}</td>
            <td>{time(deliverAt)}</td>
            <td>{partition}</td>
            <td class="numeric">{count(attempts)}</td>
            <td>{lastError ?? UNKNOWN}</td>
            <td class="numeric">
              {#if session.may('writeState', { timers: queue, key: timerKey })}
                <Action
                  label="Delete"
                  title="Delete the timer {timerKey}?"
                  kind="danger"
                  run={() => cancel(timerKey)}
                >
                  <p>Its message will not be pushed. This cannot be undone.</p>
                </Action>
              {/if}
            </td>
          {/snippet}
          {#snippet empty()}<Empty title="No pending timers">
              No timer is scheduled for {queue}.
            </Empty>{/snippet}
        </Table>
        <CursorPager next={loaded.nextAfter} />
      {:else if queue}
        <Empty title="No grant lets you read these timers" />
      {:else}
        <Empty title="Enter a queue">Timers are listed by the queue that they push to.</Empty>
      {/if}
    {/snippet}
  </Loaded>
</Card>
