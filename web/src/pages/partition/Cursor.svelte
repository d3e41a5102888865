<!-- Where one group is in a partition, and what it waits for. -->
<script lang="ts">
  import type { Cursor, Lease, PartitionDetail } from '../../api/partitions';
  import { count, duration, groupName, plural, time, UNKNOWN } from '../../lib/format';
  import { href } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import Facts from '../../ui/Facts.svelte';
  import type { Tone } from '../../ui/tone';
  import Controls from './Controls.svelte';
  import HeadMessage from './HeadMessage.svelte';

  let { partition, cursor }: { partition: PartitionDetail; cursor: Cursor } = $props();

  const STATES: Record<Cursor['state'], { text: string; tone: Tone }> = {
    caught_up: { text: 'Up to date', tone: 'good' },
    ready: { text: 'Ready', tone: 'good' },
    leased: { text: 'Leased', tone: 'accent' },
    delayed: { text: 'Delayed', tone: 'neutral' },
    retry_delay: { text: 'Waiting to retry', tone: 'warn' },
    paused: { text: 'Paused', tone: 'warn' },
    held: { text: 'Held', tone: 'warn' },
    throttled: { text: 'Throttled', tone: 'neutral' },
    unreadable: { text: 'Unreadable', tone: 'warn' },
    no_consumer: { text: 'No consumer', tone: 'warn' },
  };
  const status = $derived(STATES[cursor.state]);
  const { head, lease, attempts, failures, expiredLeases } = $derived(cursor);
  const setbacks = $derived(
    [failures && plural(failures, 'failure'), expiredLeases && plural(expiredLeases, 'expired lease')].filter(
      Boolean,
    ),
  );
  let openedId = $state<string | null>(null);

  function when(instant: string): string {
    const seconds = (Date.parse(instant) - Date.parse(partition.now)) / 1000;
    return `${time(instant)} (${seconds > 0 ? `in ${duration(seconds)}` : `${duration(Math.abs(seconds))} ago`})`;
  }

  const factsOf = ({ holder, expired, firstOffset, lastOffset, acquiredAt, expiresAt }: Lease) => ({
    [expired ? 'Last holder' : 'Holder']: holder
      ? [holder.name, holder.address].filter(Boolean).join(' at ')
      : 'Unknown',
    'Token subject': holder?.subject,
    Offsets: count(firstOffset) + (lastOffset > firstOffset ? ` to ${count(lastOffset)}` : ''),
    Leased: when(acquiredAt),
    [expired ? 'Expired' : 'Deadline']: when(expiresAt),
  });
</script>

<Card
  title={groupName(cursor.name)}
  note="{count(cursor.pending)} pending, {count(cursor.processing)} leased"
>
  {#snippet actions()}<a href={href('groups', { queue: partition.queue, group: cursor.name })}>
      Show the group
    </a>{/snippet}
  <p><Badge text={status.text} tone={setbacks.length ? 'warn' : status.tone} /> {cursor.reason}</p>
  {#if head}
    <div class="columns">
      <Facts
        facts={{
          'Head message': `${head.transactionId ?? UNKNOWN} at offset ${count(head.offset)}${head.redriven ? ', redriven' : ''}`,
          Pushed: head.createdAt && when(head.createdAt),
          Attempts: count(attempts) + (setbacks.length ? ` (${setbacks.join(', ')})` : ''),
          'Last error': cursor.lastError,
          'Next delivery': cursor.state === 'leased' ? null : cursor.readyAt && when(cursor.readyAt),
        }}
      />
      {#if lease}<Facts facts={factsOf(lease)} />{/if}
    </div>
  {/if}
  <div class="row">
    {#if head?.transactionId}<button onclick={() => (openedId = head.transactionId)}>
        Show message
      </button>{/if}
    {#if session.may( 'configure', { queue: partition.queue, partition: partition.name, group: cursor.name } )}<Controls
        {partition}
        {cursor}
      />{/if}
  </div>
</Card>

{#if openedId}<HeadMessage
    partitionId={partition.id}
    transactionId={openedId}
    onclose={() => (openedId = null)}
  />{/if}
