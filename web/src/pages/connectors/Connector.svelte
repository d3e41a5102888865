<script lang="ts">
  import { getConnector } from '../../api/connectors';
  import { time } from '../../lib/format';
  import { FAST_MS, poll } from '../../lib/poll.svelte';
  import { href } from '../../lib/route.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Controls from './Controls.svelte';
  import Sink from './Sink.svelte';
  import Source from './Source.svelte';
  import { filterOf, peerOf, phaseOf } from './status';

  let { name }: { name: string } = $props();

  const polled = poll((signal) => getConnector(signal, name), FAST_MS);
</script>

<Page
  title={name}
  subtitle={polled.data?.endpoint
    ? 'An HTTP delivery'
    : polled.data
      ? `A PostgreSQL ${polled.data.kind}`
      : undefined}
  parent={{ title: 'Connectors', href: href('connectors') }}
>
  {#snippet actions()}
    {#if polled.data}<Badge {...phaseOf(polled.data)} /><Controls connector={polled.data} />{/if}
  {/snippet}
  <Loaded from={polled}>
    {#snippet children(connector)}
      {#if connector}
        {const { status, connection, endpoint, source, sink, state } = $derived(connector)}
        {#if status.error}<Alert><strong>{status.error.code}:</strong> {status.error.message}</Alert>{/if}
        {#each status.alarms as alarm}
          <Alert><strong>Alarm {alarm.code}, {time(alarm.at)}:</strong> {alarm.message}</Alert>
        {/each}
        {#each status.advice as advice}<Alert tone="warn">{advice}</Alert>{/each}
        {#if source}<Source tables={source.tables} {status} />{/if}
        {#if sink}<Sink {sink} {status} />{/if}
        <Card title="Details">
          <Facts
            facts={{
              [endpoint ? 'Endpoint' : 'Database']: peerOf(connector),
              User: connection?.user,
              TLS: connection?.sslMode,
              'Signing secrets': endpoint && String(endpoint.secretsSet),
              Headers: endpoint?.headerNames.join(', ') || undefined,
              Where: filterOf(connector),
              Slot: source?.slot,
              Publication: source?.publication,
              Position: status.pointerLsn,
              'Tables checked': status.checkedAt ? time(status.checkedAt) : undefined,
              Mode: sink?.mode,
              Table: sink?.table || undefined,
              Statement: sink?.statement || undefined,
              'Last ran on': state?.lease && `Node ${state.lease.node}`,
              'In this phase since': status.since && time(status.since),
            }}
          />
        </Card>
      {:else}
        <Empty title="This connector does not exist">It may have been deleted.</Empty>
      {/if}
    {/snippet}
  </Loaded>
</Page>
