<script lang="ts">
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Page from '../../ui/Page.svelte';
  import Account from './Account.svelte';
  import ClusterList from './ClusterList.svelte';
</script>

<Page title="Tenants" subtitle={session.cluster && `Plan, usage and keys of the cluster ${session.cluster}`}>
  {#if session.access?.credential === 'session'}
    {#if session.clusters.length > 1}<ClusterList />{/if}
    {#if session.may('read', { cluster: '*' })}
      <Account />
    {:else}
      <Empty title="Plan and usage need a grant to read the cluster" />
    {/if}
  {:else}
    <Card title="Plans, usage and keys">
      {#if session.access?.listener === 'proxy'}
        <Empty title="Sign in with a password">An API key cannot read usage or manage other keys.</Empty>
      {:else}
        <Empty title="Tenants are managed on the proxy's port">
          Set <code>QUEEN_PROXY_EMBEDDED=true</code>, open this dashboard on <code>QUEEN_PROXY_PORT</code>,
          and sign in with a password.
        </Empty>
      {/if}
    </Card>
  {/if}
</Page>
