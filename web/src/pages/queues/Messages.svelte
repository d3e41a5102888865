<!-- Reads messages without consuming them. It does not poll, so that rows stay in place. -->
<script lang="ts">
  import { getMessages, type Message, type MessageStatus } from '../../api/messages';
  import { count, excerpt, time, UNKNOWN } from '../../lib/format';
  import { poll } from '../../lib/poll.svelte';
  import { route } from '../../lib/route.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import Dialog from '../../ui/Dialog.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Json from '../../ui/Json.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import OffsetPager from '../../ui/OffsetPager.svelte';
  import Search from '../../ui/Search.svelte';
  import Table from '../../ui/Table.svelte';
  import type { Tone } from '../../ui/tone';

  let { queue }: { queue: string } = $props();

  const LIMIT = 25;
  const STATUSES: Record<MessageStatus, { text: string; tone: Tone }> = {
    pending: { text: 'Pending', tone: 'neutral' },
    processing: { text: 'Leased', tone: 'accent' },
    completed: { text: 'Consumed', tone: 'good' },
    dead_letter: { text: 'Dead letter', tone: 'bad' },
  };
  const COLUMNS = [
    { title: 'Pushed' },
    { title: 'Partition' },
    { title: 'Offset', numeric: true },
    { title: 'Status' },
    { title: 'Payload' },
  ];

  const status = $derived(route.param('status'));
  const messages = poll(
    (signal) =>
      getMessages(signal, {
        queue,
        status,
        partition: route.param('partition'),
        offset: route.number('offset'),
        limit: LIMIT,
      }),
    Infinity,
  );
  let opened = $state.raw<Message>();
</script>

<Card title="Messages" note="Newest first. Reading them here does not consume them." flush>
  {#snippet actions()}
    <Search param="partition" label="Partition" delayMs={300} />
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
    {#snippet children(rows)}
      <Table {rows} columns={COLUMNS} key={(row) => `${row.offset} ${row.partition}`}>
        {#snippet cells(row)}
          <td><button class="link" onclick={() => (opened = row)}>{time(row.createdAt)}</button></td>
          <td>{row.partition}</td>
          <td class="numeric">{count(row.offset)}</td>
          <td><Badge {...STATUSES[row.status]} /></td>
          <td class="wide"><code>{row.payloadAvailable ? excerpt(row.payload) : UNKNOWN}</code></td>
        {/snippet}
        {#snippet empty()}<Empty title="No messages">
            None is retained, or none matches the filters.
          </Empty>{/snippet}
      </Table>
      <OffsetPager limit={LIMIT} shown={rows.length} />
    {/snippet}
  </Loaded>
</Card>

{#if opened}
  {const message = $derived(opened)}
  <Dialog title="Message" drawer onclose={() => (opened = undefined)}>
    <Facts
      facts={{
        Partition: message.partition,
        Offset: count(message.offset),
        'Transaction id': message.transactionId ?? UNKNOWN,
        Pushed: time(message.createdAt),
        Producer: message.producerSub ?? UNKNOWN,
        Status: STATUSES[message.status].text,
      }}
    />
    {#if message.payloadAvailable}
      <Json label="Payload" json={message.payload} />
    {:else}
      <Empty title="The payload is not available">
        It is damaged, too large, or encrypted with a key that this node lacks.
      </Empty>
    {/if}
  </Dialog>
{/if}
