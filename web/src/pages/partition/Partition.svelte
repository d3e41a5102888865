<script lang="ts">
  import { erasePartition, getErasures } from '../../api/erasures';
  import { deletePartition, getPartition } from '../../api/partitions';
  import { bytes, count, plural } from '../../lib/format';
  import { FAST_MS, poll } from '../../lib/poll.svelte';
  import { href, route } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Stats from '../../ui/Stats.svelte';
  import Messages from '../messages/Messages.svelte';
  import DeleteMessages from '../queues/DeleteMessages.svelte';
  import Pause from '../queues/Pause.svelte';
  import Cursor from './Cursor.svelte';
  import Receipt from './Receipt.svelte';

  let { queue, name }: { queue: string; name: string } = $props();

  const group = $derived(route.param('group'));
  const readable = $derived(session.may('read', { queue, partition: name, group: group || undefined }));
  const detail = poll(
    async (signal) => (readable ? getPartition(signal, queue, name, group) : undefined),
    FAST_MS,
  );
  const erased = poll((signal) => getErasures(signal, queue, name), FAST_MS);
  const parent = $derived({ title: queue, href: href('queues', { queue, tab: 'partitions' }) });

  async function remove(force: boolean) {
    const deleted = name;
    await deletePartition(queue, deleted, force);
    route.go(parent.href);
    return `Deleted ${deleted}.`;
  }

  async function erase(wholePartition: boolean) {
    await erasePartition(queue, name, wholePartition);
    return `Erasing ${name}.`;
  }
</script>

<Page title={name} subtitle="A partition. Each group receives it in order, one consumer at a time." {parent}>
  {#snippet actions()}
    {#if group}<a href={route.with({ group: '' })}>Show all groups</a>{/if}
    {#if detail.data?.messages.deadLetter}<a href={href('dead-letters', { queue })}>Dead letters</a>{/if}
    {#if detail.data}<Pause {queue} partition={name} />{/if}
    {#if detail.data && session.may('remove', { queue, partition: name })}
      <DeleteMessages label="Delete partition" title="Delete {name}?" confirmWith={name} run={remove}>
        <p>This deletes its messages, dead letters and group positions. It cannot be undone.</p>
      </DeleteMessages>
    {/if}
    <!-- The lake can hold the records of a partition that no longer exists. -->
    {#if session.may('remove', { queue, partition: name })}
      <DeleteMessages
        label="Erase"
        title="Erase {name}?"
        confirmWith={name}
        run={erase}
        refusal="conflict"
        override="Erase the whole partition, with the records of all its keys."
      >
        <p>
          This removes its messages, dead letters, timers, traces and stream state from the files of every
          node, and from the lake if maintenance is on. It cannot be undone. Later messages are kept, so stop
          its producers first.
        </p>
      </DeleteMessages>
    {/if}
  {/snippet}
  {#if erased.error && !detail.error}<Alert>Could not load the status of erasures: {erased.error}</Alert>{/if}
  {#each erased.data?.erasures ?? [] as erasure}<Receipt {erasure} />{/each}
  {#if !readable}
    <p class="muted">Your grants do not cover {group ? 'this group' : 'all groups'} of this partition.</p>
    <Messages {queue} partition={name} />
  {:else}
    <Loaded from={detail}>
      {#snippet children(partition)}
        {const { pending, processing, deadLetter, total } = $derived(partition.messages)}
        <Stats
          stats={[
            { label: 'Pending', value: count(pending), note: `and ${count(processing)} leased` },
            { label: 'Dead letters', value: count(deadLetter), tone: deadLetter > 0 && 'warn' },
            {
              label: 'Next offset',
              value: count(partition.highWatermark),
              note: `retained from ${count(partition.logStartOffset)}`,
            },
            { label: 'Retained', value: bytes(partition.retainedBytes), note: plural(total, 'message') },
          ]}
        />
        {#each partition.groups as cursor (cursor.name)}
          <Cursor {partition} {cursor} />
        {:else}
          <Empty title="No consumer groups">A group is created by its first pop.</Empty>
        {/each}
        {#if partition.groupsTruncated}
          <Alert tone="warn">
            Only {plural(partition.groups.length, 'group')} are shown. For another, add
            <code>&group=NAME</code> to the address.
          </Alert>
        {/if}
        <Messages {queue} partition={name} />
      {/snippet}
    </Loaded>
  {/if}
</Page>
