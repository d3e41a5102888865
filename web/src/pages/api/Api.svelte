<script lang="ts">
  import { messageOf, request } from '../../api/http';
  import { route } from '../../lib/route.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Page from '../../ui/Page.svelte';
  import Search from '../../ui/Search.svelte';

  // Swagger UI is larger than all other pages together, so only this page loads it.
  const loading = Promise.all([import('./Reference.svelte'), request<object>('GET', 'openapi.json')]);
</script>

<Page
  title="API reference"
  subtitle="From this node's /openapi.json. “Try it out” sends real requests, with your permissions."
>
  {#snippet actions()}<Search param="search" label="Search operations" delayMs={150} />{/snippet}
  {#await loading}
    <p class="muted" role="status" aria-busy="true">Loading…</p>
  {:then [{ default: Reference }, spec]}
    <Reference {spec} search={route.param('search')} />
  {:catch error}
    <Alert>Could not load this: {messageOf(error)}</Alert>
  {/await}
</Page>
