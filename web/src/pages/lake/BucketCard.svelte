<script lang="ts">
  import type { Lake } from '../../api/lake';
  import { session } from '../../lib/session.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts from '../../ui/Facts.svelte';

  let { lake }: { lake: Lake } = $props();
</script>

<Card title="Bucket">
  {#snippet actions()}
    {#if lake.ok}<Badge text="Healthy" tone="good" />{:else if lake.configured}<Badge
        text="Unhealthy"
        tone="bad"
      />{/if}
  {/snippet}
  {#if lake.bucket}
    <Facts
      facts={{
        Location: `${lake.bucket.endpoint ? 's3://' : ''}${lake.bucket.name}/${lake.bucket.prefix}`,
        ...(lake.bucket.endpoint && { Endpoint: `${lake.bucket.endpoint} (${lake.bucket.region})` }),
        Files: `${lake.format === 'parquet' ? 'Parquet' : 'JSON Lines'}, ${lake.compression}`,
        Table: lake.catalog ? 'Iceberg' : 'None',
      }}
    />
  {:else if lake.configured}
    <Empty title="The settings of the sink are invalid">{lake.error}</Empty>
  {:else}
    <Empty title="No bucket is configured">
      A sink copies queues into S3, where DuckDB, Spark and others can query them.
      {#if session.access?.listener === 'proxy'}
        The operator sets one up with <code>PUT /api/cp/clusters/:slug/s3</code>.
      {:else}
        Set <code>QUEEN_S3_EMBEDDED=true</code> and the bucket's settings on every node, or start a single
        node with <code>--lake DIR</code>.
      {/if}
    </Empty>
  {/if}
</Card>
