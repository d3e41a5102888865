<script lang="ts">
  import { getQueues } from '../../api/queues';
  import { groupName } from '../../lib/format';
  import { poll } from '../../lib/poll.svelte';
  import { groupsOf } from '../../lib/queues';

  let { queue, value = $bindable() }: { queue: string; value: string } = $props();

  const queues = poll((signal) => getQueues(signal, queue), Infinity);
</script>

<select bind:value>
  <option value="">All</option>
  {#each groupsOf(queues.data ?? []) as { name } (name)}<option value={name}>{groupName(name)}</option>{/each}
</select>
