<script lang="ts">
  import { acknowledgeLoss, type Lake, type LakeQueue } from '../../api/lake';
  import { count, duration, time, UNKNOWN } from '../../lib/format';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Stats from '../../ui/Stats.svelte';
  import { duckdbQuery } from './query';
  import { statusOf } from './status';
  import Windows from './Windows.svelte';

  /** `name` is that of `queue`, but does not change with each poll. */
  let { name, queue, lake }: { name: string; queue: LakeQueue; lake: Lake } = $props();

  const status = $derived(statusOf(queue));
  const hasLoss = $derived(queue.recordsLost > 0 || queue.lossUnknown);

  async function acknowledge() {
    await acknowledgeLoss(name);
    return `Acknowledged the loss of ${name}.`;
  }
</script>

{#if hasLoss && session.can.remove}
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
<Card title="Query">
  <Facts
    facts={{
      Location: queue.location,
      ...(queue.lastError && { 'Last error': `${time(queue.lastError.at)}: ${queue.lastError.message}` }),
    }}
  />
  <Code label="DuckDB" text={duckdbQuery(lake, queue, session.access?.credential !== 'not_needed')} />
</Card>
<Windows queue={name} />
