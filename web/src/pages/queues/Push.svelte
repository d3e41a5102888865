<script lang="ts">
  import { pushMessage } from '../../api/messages';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';

  let { queue }: { queue: string } = $props();

  let partition = $state('');
  let transactionId = $state('');
  let payload = $state('');

  async function push() {
    await pushMessage(
      { queue, partition: partition || undefined, transactionId: transactionId || undefined },
      payload,
    );
    return `Pushed a message to ${queue}.`;
  }
</script>

<Action label="Push" title="Push a message to {queue}" kind="solid" run={push}>
  <Field label="Payload" hint="JSON. It is stored as you write it.">
    <textarea rows="8" required spellcheck="false" bind:value={payload}></textarea>
  </Field>
  <Field label="Partition"><input placeholder="Default" bind:value={partition} /></Field>
  <Field label="Transaction id" hint="A partition stores one message per id.">
    <input placeholder="Generated" bind:value={transactionId} />
  </Field>
</Action>
