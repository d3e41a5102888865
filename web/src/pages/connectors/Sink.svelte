<script lang="ts">
  import type { Connector, ConnectorStatus } from '../../api/connectors';
  import { count } from '../../lib/format';
  import { href } from '../../lib/route.svelte';
  import Stats from '../../ui/Stats.svelte';

  let { sink, status }: { sink: NonNullable<Connector['sink']>; status: ConnectorStatus } = $props();

  const { queue, consumerGroup: group } = $derived(sink);
  const ofEndpoint = $derived([
    { label: 'Requests', value: count(status.requests) },
    { label: 'Failed requests', value: count(status.failedRequests) },
  ]);
</script>

<Stats
  stats={[
    { label: 'Messages', value: count(status.messages), note: 'Since the last change of leader' },
    ...(sink.mode ? [{ label: 'Already applied', value: count(status.skipped) }] : ofEndpoint),
    { label: 'Dead letters', value: count(status.deadLetters), tone: !!status.deadLetters && 'warn' },
    ...(sink.mode
      ? [{ label: 'Held partitions', value: count(status.held), tone: !!status.held && ('bad' as const) }]
      : []),
    ...(sink.mode === 'cdc' ? [{ label: 'Swept rows', value: count(status.swept) }] : []),
    ...(sink.mode
      ? [{ label: 'Missed', value: count(status.missed), tone: !!status.missed && ('bad' as const) }]
      : []),
  ]}
/>
<p>
  It reads <a href={href('queues', { queue })}>{queue}</a> as the consumer group
  <a href={href('groups', { queue, group })}>{group}</a>, whose page shows its lag.
</p>
