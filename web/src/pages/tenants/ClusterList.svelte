<script lang="ts">
  import type { TenantCluster } from '../../api/auth';
  import { messageOf } from '../../api/http';
  import { matches } from '../../lib/queues';
  import { route } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Search from '../../ui/Search.svelte';
  import Table, { type Column } from '../../ui/Table.svelte';

  const COLUMNS: Column<TenantCluster>[] = [
    { title: 'Cluster', sortBy: (row) => row.slug },
    { title: 'Tenant', sortBy: (row) => row.tenant_slug },
    { title: 'Status', sortBy: (row) => row.status },
    { title: 'Your role' },
    { title: '' },
  ];
  const rows = $derived(
    session.clusters.filter((row) => matches(route.param('search'), row.slug, row.tenant_slug)),
  );
  let error = $state('');

  const select = (slug: string) => session.selectCluster(slug).catch((cause) => (error = messageOf(cause)));
</script>

{#if error}<Alert>{error}</Alert>{/if}
<Card title="Your clusters" note="Every page shows the selected one." flush>
  {#snippet actions()}<Search param="search" label="Cluster or tenant" />{/snippet}
  <Table {rows} columns={COLUMNS} key={(row) => row.slug} sort="Cluster" pageRows={8}>
    {#snippet cells({ slug, tenant_slug, status, role })}
      <td>{slug}</td>
      <td>{tenant_slug}</td>
      <td><Badge text={status} tone={status === 'active' ? 'good' : 'warn'} /></td>
      <td>{role}</td>
      <td class="numeric">
        {#if slug === session.cluster}
          <Badge text="Selected" tone="accent" />
        {:else}
          <button aria-label="Select {slug}" onclick={() => select(slug)}>Select</button>
        {/if}
      </td>
    {/snippet}
    {#snippet empty()}<Empty title="No cluster matches" />{/snippet}
  </Table>
</Card>
