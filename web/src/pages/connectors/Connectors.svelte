<script lang="ts">
  import { getConnectors, type Connector } from '../../api/connectors';
  import { bytes, count, excerpt, plural, UNKNOWN } from '../../lib/format';
  import { FAST_MS, poll } from '../../lib/poll.svelte';
  import { href } from '../../lib/route.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Table, { type Column } from '../../ui/Table.svelte';
  import { peerOf, phaseOf } from './status';

  const DATABASE_URL = 'postgres://queen@db/shop';
  const COLUMNS: Column<Connector>[] = [
    { title: 'Connector', sortBy: ({ name }) => name },
    { title: 'Kind', sortBy: ({ kind }) => kind },
    { title: 'Connects to', sortBy: peerOf },
    { title: 'Phase', sortBy: (connector) => phaseOf(connector).text },
    { title: 'Slot lag', numeric: true, sortBy: ({ status }) => status.slotLagBytes ?? undefined },
    { title: 'Messages', numeric: true, sortBy: ({ status }) => status.messages },
    { title: 'Error' },
  ];

  const connectors = poll(getConnectors, FAST_MS);
</script>

<Page
  title="Connectors"
  subtitle="A source reads from PostgreSQL into queues, and a sink writes a queue to it or to an HTTP endpoint."
>
  <Loaded from={connectors}>
    {#snippet children(rows)}
      {#if rows.length}
        <Card
          title="Sources and sinks"
          note="Slot lag is the WAL that the database keeps for a source."
          flush
        >
          <Table {rows} columns={COLUMNS} key={({ name }) => name} sort="Connector">
            {#snippet cells(connector)}
              {const { slotLagBytes, messages, error, alarms } = $derived(connector.status)}
              <td><a href={href('connectors', { connector: connector.name })}>{connector.name}</a></td>
              <td>{connector.kind}</td>
              <td>{peerOf(connector)}</td>
              <td>
                <Badge {...phaseOf(connector)} />
                {#if alarms.length}<Badge tone="bad" text={plural(alarms.length, 'alarm')} />{/if}
              </td>
              <td class="numeric">{bytes(slotLagBytes)}</td>
              <td class="numeric">{count(messages)}</td>
              <td title={error?.message}>{error ? excerpt(error.message) : UNKNOWN}</td>
            {/snippet}
          </Table>
        </Card>
      {:else}
        <Card title="No connectors to show">
          <p>Each of these commands first checks the database or the endpoint, and says what it lacks.</p>
          <Code
            label="Push the rows of a table, and then every change"
            text="queenctl connector source shop {DATABASE_URL} --table customers --hash 16"
          />
          <Code
            label="Push a message only if your transaction commits"
            text="queenctl connector source events {DATABASE_URL} --outbox outbox=order-events"
          />
          <Code
            label="Write a queue to a table"
            text="queenctl connector sink archive {DATABASE_URL} --queue payments --table payments"
          />
          <Code
            label="POST each message to an endpoint"
            text="queenctl connector http paid https://example.com/hook --queue orders --secret-file hook.secret"
          />
        </Card>
      {/if}
    {/snippet}
  </Loaded>
</Page>
