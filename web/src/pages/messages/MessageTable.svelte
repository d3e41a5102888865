<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Message } from '../../api/messages';
  import { base64Bytes, bytes, count, excerpt, time, UNKNOWN } from '../../lib/format';
  import { href } from '../../lib/route.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Dialog from '../../ui/Dialog.svelte';
  import Table from '../../ui/Table.svelte';
  import Content from './Content.svelte';
  import { STATUSES } from './status';

  let { rows, empty }: { rows: Message[]; empty: Snippet } = $props();

  const COLUMNS = [
    { title: 'Pushed' },
    { title: 'Partition' },
    { title: 'Offset', numeric: true },
    { title: 'Status' },
    { title: 'Payload' },
  ];
  let opened = $state.raw<Message>();

  function preview({ payload, payloadBase64, payloadAvailable, decoded }: Message): string {
    if (!payloadAvailable) return UNKNOWN;
    if (decoded !== undefined) return excerpt(decoded);
    return payloadBase64 === undefined ? excerpt(payload) : `(binary, ${bytes(base64Bytes(payloadBase64))})`;
  }
</script>

<Table {rows} columns={COLUMNS} key={(row) => `${row.offset} ${row.partitionId}`} {empty}>
  {#snippet cells(row)}
    <td><button class="link" onclick={() => (opened = row)}>{time(row.createdAt)}</button></td>
    <td><a href={href('partition', { queue: row.queue, partition: row.partition })}>{row.partition}</a></td>
    <td class="numeric">{count(row.offset)}</td>
    <td><Badge {...STATUSES[row.status]} /></td>
    <td class="wide"><code>{preview(row)}</code></td>
  {/snippet}
</Table>

{#if opened}
  {const message = $derived(opened)}
  <Dialog title="Message" drawer onclose={() => (opened = undefined)}>
    <Content
      content={message}
      facts={{
        Partition: message.partition,
        Offset: count(message.offset),
        'Transaction id': message.transactionId ?? UNKNOWN,
        Pushed: time(message.createdAt),
        Producer: message.producerSub ?? UNKNOWN,
        Status: STATUSES[message.status].text,
      }}
    />
  </Dialog>
{/if}
