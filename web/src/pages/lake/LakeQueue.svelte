<script lang="ts">
  import { acknowledgeLoss, getColumns, type Lake, type LakeQueue } from '../../api/lake';
  import { bytes, count, duration, plural, time, UNKNOWN } from '../../lib/format';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Stats from '../../ui/Stats.svelte';
  import Columns from './Columns.svelte';
  import Erasures from './Erasures.svelte';
  import Latest from './Latest.svelte';
  import Maintenance from './Maintenance.svelte';
  import { duckdbQuery, latestQuery } from './query';
  import { statusOf } from './status';
  import Windows from './Windows.svelte';

  /** `name` is that of `queue`, but does not change with each poll. */
  let { name, queue, lake }: { name: string; queue: LakeQueue; lake: Lake } = $props();

  const status = $derived(statusOf(queue));
  const hasLoss = $derived(queue.recordsLost > 0 || queue.lossUnknown);
  const isParquet = $derived(lake.format === 'parquet');
  const typed = poll(async (signal) => (isParquet ? getColumns(signal, name) : undefined), SLOW_MS);
  const needsToken = $derived(session.access?.credential !== 'not_needed');

  async function acknowledge() {
    await acknowledgeLoss(name);
    return `Acknowledged the loss of ${name}.`;
  }
</script>

{#if queue.recordsSkipped > 0}
  <Alert tone="warn">
    The lake lacks {plural(queue.recordsSkipped, 'record')} from before the sink began this queue.
    <code>QUEEN_S3_START=new</code> copies new queues from their first record. To copy these while the log has
    them, start a new lake with <code>earliest</code>. No sink copies records that are already compacted.
  </Alert>
{/if}
{#if (hasLoss || queue.recordsSkipped > 0) && session.may('remove', { queue: name })}
  <div class="row">
    <Action label="Acknowledge loss" title="Acknowledge the loss of {name}?" run={acknowledge}>
      <p>This clears the warning. The records remain missing from the lake.</p>
    </Action>
  </div>
{/if}
<Stats
  stats={[
    { label: 'Status', value: status.text, tone: status.tone },
    {
      label: 'Lag',
      value: duration(queue.lagSeconds),
      note: `alarm at ${duration(lake.lagAlarmSeconds)}`,
      tone: queue.healthy === false && 'bad',
    },
    { label: 'Owner', value: queue.ownerNode ? `Node ${queue.ownerNode}` : UNKNOWN },
    {
      label: 'Windows',
      value: count(queue.lastWindow?.k ?? 0),
      note: `through ${time(queue.lastWindow?.end)}`,
    },
    {
      label: 'Lost records',
      value: count(queue.recordsLost) + (queue.lossUnknown ? ' or more' : ''),
      note: 'not acknowledged',
      tone: hasLoss && 'bad',
    },
  ]}
/>
{#if queue.contents}
  {const table = $derived(queue.contents)}
  <Stats
    stats={[
      { label: 'Rows', value: count(table.rows) },
      {
        label: 'Files',
        value: count(table.files),
        note: `${bytes(table.bytes / (table.files || 1))} on average`,
      },
      { label: 'Size', value: bytes(table.bytes), note: 'of the current snapshot' },
      {
        label: 'Snapshots',
        value: count(table.snapshots),
        note: `${table.snapshotsCapped ? 'at their limit; ' : ''}since ${time(table.oldestSnapshotAt)}`,
        tone: table.snapshotsCapped && 'warn',
      },
    ]}
  />
{/if}
<Card title="Query">
  <Facts
    facts={{
      // Compaction moves rows out of that folder, so only the table has them all.
      Location: queue.maintenance ? undefined : queue.location,
      ...(queue.lastError && { 'Last error': `${time(queue.lastError.at)}: ${queue.lastError.message}` }),
    }}
  />
  <Code label="DuckDB" text={duckdbQuery(lake, queue, typed.data?.schema ?? [], needsToken)} />
</Card>
{#if lake.catalog}<Latest {queue} query={latestQuery(lake, queue, needsToken)} />{/if}
<Maintenance {queue} />
{#if isParquet}<Columns queue={name} {typed} />{/if}
<Erasures queue={name} />
<Windows queue={name} />
