<script lang="ts">
  import { replayDeadLetter } from '../../api/dead-letters';
  import { messageOf } from '../../api/http';
  import { plural } from '../../lib/format';
  import Action from '../../ui/Action.svelte';

  /** `onreplayed` is called for each id, so that a second attempt continues where the first failed. */
  let { ids, onreplayed }: { ids: string[]; onreplayed: (id: string) => void } = $props();

  async function replay() {
    const wanted = [...ids];
    for (const [done, id] of wanted.entries()) {
      await replayDeadLetter(id).catch((error) => {
        throw new Error(`Replayed ${done} of ${wanted.length}, then: ${messageOf(error)}`);
      });
      onreplayed(id);
    }
    return `Replayed ${plural(wanted.length, 'dead letter')}.`;
  }
</script>

<Action
  label="Replay"
  title="Replay {plural(ids.length, 'dead letter')}?"
  kind="solid"
  disabled={!ids.length}
  run={replay}
>
  <p>
    Each message is pushed to the end of its partition, where every group receives it, and its dead letter is
    removed.
  </p>
</Action>
