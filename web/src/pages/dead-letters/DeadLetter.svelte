<script lang="ts">
  import { deleteDeadLetter, type DeadLetter } from '../../api/dead-letters';
  import { count, groupName, time, UNKNOWN } from '../../lib/format';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Dialog from '../../ui/Dialog.svelte';
  import Content from '../messages/Content.svelte';
  import Redrive from './Redrive.svelte';

  let { queue, deadLetter, onclose }: { queue: string; deadLetter: DeadLetter; onclose: () => void } =
    $props();

  async function remove(close: () => void) {
    await deleteDeadLetter(deadLetter);
    close();
    return 'Deleted the dead letter.';
  }
</script>

<Dialog title="Dead letter" drawer {onclose}>
  {#snippet children(close)}
    <div class="row">
      {#if session.may('configure', { queue })}<Redrive
          label="Redrive"
          {queue}
          ids={[deadLetter.id]}
          onstarted={close}
        />{/if}
      {#if session.may('remove', { queue })}
        <Action label="Delete" title="Delete this dead letter?" kind="danger" run={() => remove(close)}>
          <p>Dead letters of the same message in other groups are deleted too. This cannot be undone.</p>
        </Action>
      {/if}
    </div>
    <Content
      content={deadLetter}
      facts={{
        Error: deadLetter.errorMessage || UNKNOWN,
        Failed: time(deadLetter.failedAt),
        Retries: count(deadLetter.retryCount),
        Group: groupName(deadLetter.consumerGroup),
        Partition: deadLetter.partition ?? UNKNOWN,
        'Transaction id': deadLetter.transactionId,
      }}
    />
  {/snippet}
</Dialog>
