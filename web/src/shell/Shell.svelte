<script lang="ts">
  import { getNodeAdvice } from '../api/advice';
  import { notice } from '../lib/notices.svelte';
  import { FAST_MS, poll, SLOW_MS } from '../lib/poll.svelte';
  import { href, route } from '../lib/route.svelte';
  import { session } from '../lib/session.svelte';
  import Access from '../pages/access/Access.svelte';
  import Api from '../pages/api/Api.svelte';
  import Cluster from '../pages/cluster/Cluster.svelte';
  import Connector from '../pages/connectors/Connector.svelte';
  import Connectors from '../pages/connectors/Connectors.svelte';
  import DeadLetters from '../pages/dead-letters/DeadLetters.svelte';
  import QueueDeadLetters from '../pages/dead-letters/QueueDeadLetters.svelte';
  import Group from '../pages/groups/Group.svelte';
  import Groups from '../pages/groups/Groups.svelte';
  import Lake from '../pages/lake/Lake.svelte';
  import Overview from '../pages/overview/Overview.svelte';
  import Partition from '../pages/partition/Partition.svelte';
  import Queue from '../pages/queues/Queue.svelte';
  import Queues from '../pages/queues/Queues.svelte';
  import State from '../pages/state/State.svelte';
  import Tenants from '../pages/tenants/Tenants.svelte';
  import Alert from '../ui/Alert.svelte';
  import Empty from '../ui/Empty.svelte';
  import Sidebar from './Sidebar.svelte';

  const page = $derived(route.page || 'overview');
  const queue = $derived(route.param('queue'));
  const group = $derived(route.param('group'));
  const partition = $derived(route.param('partition'));
  const connector = $derived(route.param('connector'));
  const nodeAdvice = poll(async (signal) => (session.can.readNodes ? getNodeAdvice(signal) : null), FAST_MS);
  const faults = $derived(nodeAdvice.data?.advice.filter(({ severity }) => severity === 'failure') ?? []);
  poll((signal) => session.reloadRights(signal), SLOW_MS);

  let main: HTMLElement;
  let lastPlace: string | undefined;

  // As on a new document, the keyboard continues from the top of the content.
  $effect(() => {
    const place = page === 'state' ? page : `${page} ${queue} ${connector}`;
    if (lastPlace && place !== lastPlace) {
      main.focus();
      scrollTo(0, 0);
    }
    lastPlace = place;
  });
</script>

<div class="shell">
  <button class="skip" onclick={() => main.focus()}>Skip to content</button>
  <Sidebar current={page === 'partition' ? 'queues' : page} />
  <main class="stack" tabindex="-1" bind:this={main}>
    {#if faults.length && page !== 'cluster'}
      <Alert>
        <strong>{faults.map(({ title }) => title).join('. ')}.</strong>
        <a href={href('cluster')}>Show the cluster</a>
      </Alert>
    {/if}
    {#if !session.can.read}
      <Empty title="You are not a member of any cluster">Ask an admin of a cluster to add you.</Empty>
    {:else if page === 'overview'}
      <Overview {nodeAdvice} />
    {:else if page === 'queues' && queue}
      {#key queue}<Queue name={queue} />{/key}
    {:else if page === 'queues'}
      <Queues />
    {:else if page === 'partition' && queue && partition}
      <Partition {queue} name={partition} />
    {:else if page === 'groups' && queue && group}
      <Group {queue} {group} />
    {:else if page === 'groups'}
      <Groups />
    {:else if page === 'dead-letters' && queue}
      {#key queue}<QueueDeadLetters {queue} />{/key}
    {:else if page === 'dead-letters'}
      <DeadLetters />
    {:else if page === 'lake'}
      <Lake />
    {:else if page === 'connectors' && connector}
      {#key connector}<Connector name={connector} />{/key}
    {:else if page === 'connectors'}
      <Connectors />
    {:else if page === 'cluster'}
      <Cluster {nodeAdvice} />
    {:else if page === 'state'}
      <State />
    {:else if page === 'access'}
      <Access />
    {:else if page === 'tenants'}
      <Tenants />
    {:else if page === 'api'}
      <Api />
    {:else}
      <Empty title="There is no such page"><a href={href('overview')}>Go to the overview</a></Empty>
    {/if}
    <div class="notice" role="status">
      {#key notice.serial}{#if notice.text}<p>{notice.text}</p>{/if}{/key}
    </div>
  </main>
</div>

<style>
  .shell {
    display: grid;
    grid-template-columns: 204px minmax(0, 1fr);
  }

  main {
    max-width: 1600px;
    padding: 20px 24px 48px;
    outline: none;
  }

  .skip {
    position: fixed;
    top: 8px;
    left: 8px;
    z-index: 1;
  }

  .skip:not(:focus) {
    translate: 0 -60px;
  }

  .notice {
    position: fixed;
    right: 24px;
    bottom: 24px;
    max-width: min(420px, 100% - 48px);
    pointer-events: none;
  }

  .notice p {
    padding: 10px var(--gap);
    border-radius: var(--radius);
    background: var(--text);
    color: var(--surface);
    overflow-wrap: anywhere;
    animation: hide 0s 6s forwards;
  }

  @keyframes hide {
    to {
      visibility: hidden;
    }
  }

  @media (width < 800px) {
    .shell {
      grid-template-columns: minmax(0, 1fr);
    }

    main {
      padding: var(--gap) 12px;
    }
  }
</style>
