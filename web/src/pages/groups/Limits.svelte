<script lang="ts">
  import { getGroupLimits, setGroupLimits } from '../../api/options';
  import { groupName } from '../../lib/format';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Options from '../queues/Options.svelte';

  let { queue, group }: { queue: string; group: string } = $props();

  const limits = poll((signal) => getGroupLimits(signal, queue, group), SLOW_MS);
</script>

<Loaded from={limits}>
  {#snippet children(stored)}
    <Options
      title="Limits"
      note="An empty limit is the queue's, and 0 is no limit"
      owner={groupName(group)}
      resource={{ queue, group }}
      schema="GroupOptionChanges"
      {stored}
      write={(changes) => setGroupLimits(queue, group, changes)}
    />
  {/snippet}
</Loaded>
