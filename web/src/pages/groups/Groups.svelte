<script lang="ts">
  import { count, groupName } from '../../lib/format';
  import { groupsOf, matches, pollQueues } from '../../lib/queues';
  import { route } from '../../lib/route.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Search from '../../ui/Search.svelte';
  import CountsAge from '../queues/CountsAge.svelte';
  import GroupTable from './GroupTable.svelte';

  const queues = pollQueues();
  const search = $derived(route.param('search'));
</script>

<Page
  title="Consumer groups"
  subtitle="Lag is the age of the oldest message that a group has not acknowledged."
>
  {#snippet actions()}<CountsAge queues={queues.data} />{/snippet}
  <Loaded from={queues}>
    {#snippet children(all)}
      {const groups = $derived(
        groupsOf(all).filter((group) => matches(search, groupName(group.name), group.queue)),
      )}
      <Card title="Groups by queue" note={count(groups.length)} flush>
        {#snippet actions()}<Search param="search" label="Group or queue" />{/snippet}
        {#if search && !groups.length}
          <Empty title="No group matches" />
        {:else}
          <GroupTable {groups} />
        {/if}
      </Card>
    {/snippet}
  </Loaded>
</Page>
