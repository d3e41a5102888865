<script lang="ts">
  import { credentials } from '../../api/http';
  import type { Queue } from '../../api/queues';
  import { bytes, count, rate } from '../../lib/format';
  import { shellWord } from '../../lib/quoting';
  import { href } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Code from '../../ui/Code.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Table, { type Column } from '../../ui/Table.svelte';
  import Lag from './Lag.svelte';

  let { queues, sort }: { queues: Queue[]; sort: string } = $props();

  const COLUMNS: Column<Queue>[] = [
    { title: 'Queue', sortBy: (queue) => queue.name },
    { title: 'Pending', numeric: true, sortBy: (queue) => queue.counts?.pending },
    { title: 'Leased', numeric: true, sortBy: (queue) => queue.counts?.processing },
    { title: 'Oldest', numeric: true, sortBy: (queue) => queue.counts?.lagSeconds },
    { title: 'Pushed/s', numeric: true, sortBy: (queue) => queue.rates?.pushed },
    { title: 'Consumed/s', numeric: true, sortBy: (queue) => queue.rates?.consumed },
    { title: 'Dead letters', numeric: true, sortBy: (queue) => queue.deadLetters },
    { title: 'Partitions', numeric: true, sortBy: (queue) => queue.counts?.partitions },
    { title: 'Groups', numeric: true, sortBy: (queue) => queue.counts?.groups.length },
    { title: 'Retained', numeric: true, sortBy: (queue) => queue.retainedBytes },
  ];
  const AUTHORIZATION = credentials.token || credentials.cluster ? ' -H "Authorization: Bearer $TOKEN"' : '';
  const FIRST_PUSH = `curl ${shellWord(new URL('api/v1/push', location.href).href)}${AUTHORIZATION} -d '{"items":[{"queue":"orders","payload":{"id":1}}]}'`;
</script>

<Table rows={queues} columns={COLUMNS} key={(queue) => queue.name} {sort}>
  {#snippet cells({ name, paused, counts, rates, deadLetters, retainedBytes, size })}
    <td>
      <a href={href('queues', { queue: name })}>{name}</a>
      {#if paused}<Badge text="Paused" tone="warn" />{/if}
      {#if size && size.messages >= size.maxSize}<Badge text="Full" tone="warn" />{/if}
    </td>
    <td class="numeric">{count(counts?.pending)}</td>
    <td class="numeric">{count(counts?.processing)}</td>
    <Lag backlog={counts} />
    <td class="numeric">{rate(rates?.pushed)}</td>
    <td class="numeric">{rate(rates?.consumed)}</td>
    <td class="numeric">
      {#if deadLetters}
        <a class="warn toned" href={href('dead-letters', { queue: name })}>{count(deadLetters)}</a>
      {:else}0{/if}
    </td>
    <td class="numeric">{count(counts?.partitions)}</td>
    <td class="numeric">{count(counts?.groups.length)}</td>
    <td class="numeric">{bytes(retainedBytes)}</td>
  {/snippet}
  {#snippet empty()}
    {#if session.rights?.own.restricted}
      <Empty title="No queues to show">
        A queue appears here if <a href={href('access')}>your grants</a> let you read it.
      </Empty>
    {:else}
      <Empty title="No queues yet">A queue is created by its first push.</Empty>
      <div><Code label="Push a message" text={FIRST_PUSH} /></div>
    {/if}
  {/snippet}
</Table>

<style>
  div {
    padding: 0 var(--gap) var(--gap);
  }
</style>
