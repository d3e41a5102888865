<script lang="ts">
  import { href, route } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Page from '../../ui/Page.svelte';
  import Tabs from '../../ui/Tabs.svelte';
  import Keys from './Keys.svelte';
  import Locks from './Locks.svelte';
  import Timers from './Timers.svelte';

  const tab = $derived(route.param('tab') || 'keys');
</script>

<Page title="State">
  <Tabs
    tabs={{ keys: 'Keys', locks: 'Locks', timers: 'Timers' }}
    current={tab}
    link={(next) => href('state', { tab: next })}
  />
  {#if tab === 'locks' && (!session.can.remove || session.rights?.own.restricted)}
    <Empty title="Listing locks needs the role admin, without grants">
      Clients read one lock with <code>POST /api/v1/locks</code>.
    </Empty>
  {:else if tab === 'locks'}<Locks />{:else if tab === 'timers'}<Timers />{:else}<Keys />{/if}
</Page>
