<script lang="ts">
  import type { Queue } from '../../api/queues';
  import { count, plural } from '../../lib/format';
  import { pollQueues, sum } from '../../lib/queues';
  import { href } from '../../lib/route.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Meter from '../../ui/Meter.svelte';
  import Page from '../../ui/Page.svelte';
  import Table, { type Column } from '../../ui/Table.svelte';

  const COLUMNS: Column<Queue>[] = [
    { title: 'Queue', sortBy: (queue) => queue.name },
    { title: 'Share' },
    { title: 'Dead letters', numeric: true, sortBy: (queue) => queue.deadLetters },
  ];
  const queues = pollQueues();
</script>

<Page
  title="Dead letters"
  subtitle="Messages that a group gave up on. They are kept until you redrive or delete them."
>
  <Loaded from={queues}>
    {#snippet children(all)}
      {const rows = $derived(all.filter((queue) => queue.deadLetters > 0))}
      {const total = $derived(sum(rows, (queue) => queue.deadLetters))}
      <Card title="By queue" note={plural(total, 'dead letter')} flush>
        <Table {rows} columns={COLUMNS} key={(queue) => queue.name} sort="Dead letters">
          {#snippet cells({ name, deadLetters })}
            <td class="wide"><a href={href('dead-letters', { queue: name })}>{name}</a></td>
            <td>
              <Meter share={deadLetters / total} text="{count((100 * deadLetters) / total)}%" tone="warn" />
            </td>
            <td class="numeric">{count(deadLetters)}</td>
          {/snippet}
          {#snippet empty()}<Empty title="No dead letters">
              No queue has a message that exceeded its retries.
            </Empty>{/snippet}
        </Table>
      </Card>
    {/snippet}
  </Loaded>
</Page>
