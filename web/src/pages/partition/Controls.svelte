<!-- Requests name the lease or head message that is on the screen, so they cannot affect a later one. -->
<script lang="ts">
  import { controlCursor, type Cursor, type PartitionDetail } from '../../api/partitions';
  import { count, groupName } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Field from '../../ui/Field.svelte';

  let { partition, cursor }: { partition: PartitionDetail; cursor: Cursor } = $props();

  const { head, lease } = $derived(cursor);
  const group = $derived(groupName(cursor.name));
  const liveLeaseId = $derived(lease?.expired ? undefined : lease?.id);
  const endsLease = $derived(liveLeaseId && "The lease ends, and its holder's ack will be rejected.");
  let error = $state('');
  let seekOffset = $state(0);

  async function release() {
    // An id that no lease has ends a hold, but not a lease that has been taken since.
    const leaseId = cursor.state === 'held' ? '00000000-0000-0000-0000-000000000000' : liveLeaseId;
    const { released } = await controlCursor(partition, cursor.name, 'release', { leaseId });
    return released ? `Released ${partition.name} for ${group}.` : `${partition.name} was already free.`;
  }

  async function skip(offset: number) {
    await controlCursor(partition, cursor.name, 'skip', { offset });
    return `Skipped offset ${count(offset)} for ${group}.`;
  }

  async function deadLetter(offset: number) {
    await controlCursor(partition, cursor.name, 'dead-letter', { offset, error: error || undefined });
    return `Dead-lettered offset ${count(offset)} for ${group}.`;
  }

  async function seek() {
    await controlCursor(partition, cursor.name, 'seek', { offset: seekOffset });
    return `Moved ${group} to offset ${count(seekOffset)}.`;
  }
</script>

{#if liveLeaseId}
  <Action label="Release lease" title="Release the lease of {group}?" run={release}>
    <p>{endsLease} The messages are delivered again, even if the holder is still working on them.</p>
  </Action>
{:else if cursor.state === 'retry_delay'}
  <Action label="Retry now" title="Retry now for {group}?" run={release}>
    <p>The next pop receives the message, without waiting for the rest of the delay.</p>
  </Action>
{:else if cursor.state === 'held'}
  <Action label="Release hold" title="Release {partition.name} for {group}?" run={release}>
    <p>The message is delivered again, with all its retries.</p>
  </Action>
{/if}
{#if head}
  {const message = $derived(head.transactionId ?? `offset ${count(head.offset)}`)}
  <Action
    label="Dead-letter"
    title="Dead-letter {message} for {group}?"
    run={() => deadLetter(head.offset)}
    onopen={() => (error = '')}
  >
    <p>The group continues with the next message. You can redrive this one later. {endsLease}</p>
    <Field label="Error" hint="Optional. It is stored with the dead letter.">
      <input bind:value={error} />
    </Field>
  </Action>
  <Action label="Skip" title="Skip {message} for {group}?" kind="danger" run={() => skip(head.offset)}>
    <p>The group continues with the next message, and no dead letter is kept. {endsLease}</p>
  </Action>
{/if}
<Action
  label="Seek"
  title="Move {group} in {partition.name}"
  run={seek}
  onopen={() => (seekOffset = cursor.offset)}
>
  {const { logStartOffset: min, highWatermark: max } = $derived(partition)}
  <Field label="Offset" hint="Of the next message to deliver, from {count(min)} to {count(max)}">
    <input type="number" required {min} {max} bind:value={seekOffset} />
  </Field>
  <Alert tone="warn">The group skips or repeats messages to get there. {endsLease}</Alert>
</Action>
