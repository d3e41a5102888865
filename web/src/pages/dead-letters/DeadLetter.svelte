<script lang="ts">
  import { deleteDeadLetter, type DeadLetter } from '../../api/dead-letters';
  import { count, groupName, time, UNKNOWN } from '../../lib/format';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Dialog from '../../ui/Dialog.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Json from '../../ui/Json.svelte';
  import Replay from './Replay.svelte';

  let { deadLetter, onclose }: { deadLetter: DeadLetter; onclose: () => void } = $props();

  async function remove(close: () => void) {
    await deleteDeadLetter(deadLetter);
    close();
    return 'Deleted the dead letter.';
  }
</script>

<Dialog title="Dead letter" drawer {onclose}>
  {#snippet children(close)}
    <Facts
      facts={{
        Error: deadLetter.errorMessage || UNKNOWN,
        Failed: time(deadLetter.failedAt),
        Retries: count(deadLetter.retryCount),
        Group: groupName(deadLetter.consumerGroup),
        Partition: deadLetter.partition ?? UNKNOWN,
        'Transaction id': deadLetter.transactionId,
      }}
    />
    <div class="row">
      {#if session.can.configure}<Replay ids={[deadLetter.id]} onreplayed={close} />{/if}
      {#if session.can.remove}
        <Action label="Delete" title="Delete this dead letter?" kind="danger" run={() => remove(close)}>
          <p>Dead letters of the same message in other groups are deleted too. This cannot be undone.</p>
        </Action>
      {/if}
    </div>
    <Json label="Payload" json={deadLetter.payload} />
  {/snippet}
</Dialog>
