<script lang="ts" module>
  import type { IconName } from '../ui/Icon.svelte';

  const PAGES: [page: IconName, title: string][] = [
    ['overview', 'Overview'],
    ['queues', 'Queues'],
    ['groups', 'Consumer groups'],
    ['dead-letters', 'Dead letters'],
    ['lake', 'Lake'],
    ['connectors', 'Connectors'],
    ['cluster', 'Cluster'],
    ['state', 'State'],
    ['access', 'Access'],
    ['tenants', 'Tenants'],
    ['api', 'API reference'],
  ];
</script>

<script lang="ts">
  import { messageOf } from '../api/http';
  import { notify } from '../lib/notices.svelte';
  import { href } from '../lib/route.svelte';
  import { session } from '../lib/session.svelte';
  import { theme } from '../lib/theme.svelte';
  import Icon from '../ui/Icon.svelte';
  import Segments from '../ui/Segments.svelte';
  import Brand from './Brand.svelte';

  let { current }: { current: string } = $props();

  const pages = $derived(PAGES.filter(([page]) => page !== 'cluster' || session.can.readNodes));
  let menuOpen = $state(false);

  const signOut = () => session.signOut().catch((error) => notify(`Could not sign out: ${messageOf(error)}`));
</script>

<header class={{ closed: !menuOpen }}>
  <div class="inset">
    <Brand />
    {#if session.cluster}<a href={href('tenants')} aria-label="Cluster {session.cluster}">
        {session.cluster}
      </a>{/if}
  </div>
  <button class="menu" aria-expanded={menuOpen} onclick={() => (menuOpen = !menuOpen)}>Menu</button>
  <nav aria-label="Pages">
    {#each pages as [page, title] (page)}
      <a
        href={href(page)}
        aria-current={page === current ? 'page' : undefined}
        onclick={() => (menuOpen = false)}
      >
        <Icon name={page} />{title}
      </a>
    {/each}
  </nav>
  <div class="account">
    {#if session.access?.credential !== 'not_needed'}
      <span class="muted">{session.access?.subject}</span>
      <button onclick={signOut}>Sign out</button>
    {/if}
    <Segments
      label="Theme"
      choices={[
        ['system', 'Auto'],
        ['light', 'Light'],
        ['dark', 'Dark'],
      ]}
      bind:value={theme.choice}
    />
  </div>
</header>

<style>
  header {
    position: sticky;
    top: 0;
    display: flex;
    flex-direction: column;
    gap: var(--gap);
    height: 100vh;
    padding: 20px 12px 12px;
    overflow-y: auto;
    border-right: 1px solid var(--line);
    background: var(--surface);
  }

  .inset,
  .account {
    display: grid;
    gap: 8px;
    overflow-wrap: anywhere;
  }

  .inset {
    padding: 0 8px;
  }

  nav {
    display: flex;
    flex: 1;
    flex-direction: column;
    gap: 2px;
  }

  nav a {
    display: flex;
    align-items: center;
    gap: 10px;
    padding: 7px 10px;
    border-radius: var(--radius);
    color: var(--muted);
    font-weight: 500;
    text-decoration: none;
  }

  nav a:hover {
    background: var(--raised);
  }

  nav a[aria-current] {
    background: var(--accent-soft);
    color: var(--accent);
  }

  .menu {
    display: none;
  }

  @media (width < 800px) {
    header {
      position: static;
      display: grid;
      grid-template-columns: minmax(0, 1fr) auto;
      align-items: center;
      height: auto;
      padding: 8px 12px;
      border-right: 0;
      border-bottom: 1px solid var(--line);
    }

    .menu {
      display: block;
    }

    nav,
    .account {
      grid-column: 1 / -1;
    }

    .closed :is(nav, .account) {
      display: none;
    }
  }
</style>
