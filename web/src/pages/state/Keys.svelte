<script lang="ts">
  import { getNamespaces, LOCKS_NAMESPACE, SINK_NAMESPACE } from '../../api/state';
  import { plural } from '../../lib/format';
  import { poll } from '../../lib/poll.svelte';
  import { route } from '../../lib/route.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Search from '../../ui/Search.svelte';
  import KeyTable from './KeyTable.svelte';

  // Counting the keys visits all of them.
  const NAMESPACES_MS = 60_000;
  const all = poll(getNamespaces, NAMESPACES_MS);
  const namespaces = $derived(
    all.data?.filter(({ namespace }) => ![LOCKS_NAMESPACE, SINK_NAMESPACE].includes(namespace)) ?? [],
  );
  const namespace = $derived(route.param('namespace') || namespaces[0]?.namespace);
</script>

<Card title="Keys" flush>
  {#snippet actions()}
    {#if namespace}
      <select
        aria-label="Namespace"
        value={namespace}
        onchange={(event) => route.update({ namespace: event.currentTarget.value, after: '' })}
      >
        {#each namespaces as one (one.namespace)}
          <option value={one.namespace}>{one.namespace} ({plural(one.keys, 'key')})</option>
        {/each}
      </select>
      <Search param="prefix" label="Key prefix" delayMs={300} />
    {/if}
  {/snippet}
  <Loaded from={all}>
    {#if namespace}
      <KeyTable {namespace} />
    {:else}
      <Empty title="No keys">Clients write keys with <code>PUT /api/v1/kv/:namespace/:key</code>.</Empty>
    {/if}
  </Loaded>
</Card>
