<script lang="ts">
  import type { GrantSource } from '../../api/access';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Page from '../../ui/Page.svelte';
  import Check from './Check.svelte';
  import { grantText, SOURCES } from './grants';
  import Rules from './Rules.svelte';

  const own = $derived(session.rights?.own);
</script>

<Page title="Access" subtitle="Grants limit a role to some queues, partitions, groups and keys.">
  {#if own?.restricted}
    <Card title="Your grants" note="A request needs a grant from each list.">
      {#each Object.entries(own.grants) as [source, grants] (source)}
        <h3>{SOURCES[source as GrantSource]}</h3>
        <ul style:overflow-wrap="anywhere">
          {#each grants as grant}<li>{grantText(grant)}</li>{:else}<li>None</li>{/each}
        </ul>
      {/each}
    </Card>
  {/if}
  {#if own?.editRules}
    <Rules />
    <Check />
  {:else if session.access?.credential === 'not_needed'}
    <Empty title="This port has no authentication">
      Rules apply with <code>JWT_ENABLED</code>, and on the proxy's port.
    </Empty>
  {:else if !own?.restricted}
    <Empty title="Only your role limits you">Editing rules needs the role admin.</Empty>
  {/if}
</Page>
