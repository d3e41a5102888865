<script lang="ts">
  import { getWindows } from '../../api/lake';
  import { bytes, count, duration, time } from '../../lib/format';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import { route } from '../../lib/route.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import CursorPager from '../../ui/CursorPager.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Table from '../../ui/Table.svelte';
  import Timeline from './Timeline.svelte';

  let { queue }: { queue: string } = $props();

  const COLUMNS = [
    { title: 'Window' },
    { title: 'Ends' },
    ...['Committed after', 'Records', 'Size', 'Objects', 'Lost'].map((title) => ({ title, numeric: true })),
  ];
  const LOST_COLUMNS = [{ title: 'Window' }, { title: 'Partition' }, { title: 'Offsets' }];

  const page = poll((signal) => getWindows(signal, queue, route.param('after')), SLOW_MS);
  const lost = $derived(
    page.data?.windows.flatMap(({ k, lost }) => lost.map((range) => ({ k, ...range }))) ?? [],
  );
</script>

{#if lost.length}
  <Card title="Lost ranges" note="Removed from the queue before they were copied" flush>
    <Table rows={lost} columns={LOST_COLUMNS} key={(range) => JSON.stringify(range)} pageRows={10}>
      {#snippet cells({ k, partition, from, to })}
        <td>{count(k)}</td>
        <td>{partition}</td>
        <td>{count(from)}–{count(to)}</td>
      {/snippet}
    </Table>
  </Card>
{/if}
<Card title="Windows" note="Records in each committed window" flush>
  <Loaded from={page}>
    {#snippet children({ windows, next })}
      {const appends = $derived(windows.filter(({ operation }) => !operation))}
      {#if appends.length}<Timeline windows={appends.toReversed()} />{/if}
      <Table rows={windows} columns={COLUMNS} key={(window) => window.k}>
        {#snippet cells({ k, end, committedAt, records, bytes: size, objects, lostRecords, operation })}
          <td>
            {count(k)}
            {#if operation}<Badge text={operation} />{/if}
          </td>
          <td>{time(end)}</td>
          <td class="numeric">{duration(Math.max(Date.parse(committedAt) - Date.parse(end), 0) / 1000)}</td>
          <td class="numeric">{count(records)}</td>
          <td class="numeric">{bytes(size)}</td>
          <td class="numeric">{count(objects)}</td>
          <td class={['numeric', lostRecords > 0 && 'bad toned']}>{count(lostRecords)}</td>
        {/snippet}
        {#snippet empty()}<Empty title="No window yet">
            The first is committed when it is full or its time is up.
          </Empty>{/snippet}
      </Table>
      <CursorPager {next} />
    {/snippet}
  </Loaded>
</Card>
