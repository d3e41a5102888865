<script lang="ts">
  import { deleteGroup } from '../../api/groups';
  import { groupName } from '../../lib/format';
  import Action from '../../ui/Action.svelte';

  let { group, queue, ondeleted }: { group: string; queue: string; ondeleted?: () => void } = $props();

  async function remove() {
    const confirmation = `Deleted ${groupName(group)} from ${queue}.`;
    await deleteGroup(group, queue);
    ondeleted?.();
    return confirmation;
  }
</script>

<Action label="Delete" title="Delete {groupName(group)} from {queue}?" kind="danger" run={remove}>
  <p>
    The group loses its position in every partition. If its consumers still run, it starts again as a new
    group.
  </p>
</Action>
