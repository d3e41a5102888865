<script lang="ts">
  import { href, route } from '../../lib/route.svelte';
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
  {#if tab === 'locks'}<Locks />{:else if tab === 'timers'}<Timers />{:else}<Keys />{/if}
</Page>
