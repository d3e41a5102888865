<!-- Reads messages without consuming them. It does not poll, so that rows stay in place. -->
<script lang="ts">
  import { getMessages } from '../../api/messages';
  import { poll } from '../../lib/poll.svelte';
  import { route } from '../../lib/route.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import OffsetPager from '../../ui/OffsetPager.svelte';
  import Search from '../../ui/Search.svelte';
  import MessageTable from './MessageTable.svelte';
  import { STATUSES } from './status';

  let { queue, partition }: { queue: string; partition?: string } = $props();

  const LIMIT = 25;
  const status = $derived(route.param('status'));
  const messages = poll(
    (signal) =>
      getMessages(signal, {
        queue,
        status,
        partition: partition ?? route.param('partition'),
        offset: route.number('offset'),
        limit: LIMIT,
      }),
    Infinity,
  );
</script>

<Card title="Messages" note="Newest first. Reading them here does not consume them." flush>
  {#snippet actions()}
    {#if !partition}<Search param="partition" label="Partition" delayMs={300} />{/if}
    <select
      aria-label="Status"
      value={status}
      onchange={(event) => route.update({ status: event.currentTarget.value, offset: '' })}
    >
      <option value="">Any status</option>
      {#each Object.entries(STATUSES) as [value, { text }] (value)}<option {value}>{text}</option>{/each}
    </select>
    <button onclick={messages.refresh}>Refresh</button>
  {/snippet}
  <Loaded from={messages}>
    {#snippet children({ messages: rows, pagination })}
      <MessageTable {rows}>
        {#snippet empty()}<Empty title="No messages">
            None is retained, or none matches the filters.
          </Empty>{/snippet}
      </MessageTable>
      <OffsetPager limit={LIMIT} shown={rows.length} endedEarly={pagination.nextOffset !== undefined} />
    {/snippet}
  </Loaded>
</Card>
