<script lang="ts">
  import { getMessage } from '../../api/messages';
  import { time } from '../../lib/format';
  import { poll } from '../../lib/poll.svelte';
  import Dialog from '../../ui/Dialog.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Content from '../messages/Content.svelte';

  interface Props {
    partitionId: string;
    transactionId: string;
    onclose: () => void;
  }

  let { partitionId, transactionId, onclose }: Props = $props();

  const message = poll((signal) => getMessage(signal, partitionId, transactionId), Infinity);
</script>

<Dialog title="Head message" drawer {onclose}>
  <Loaded from={message}>
    {#snippet children(content)}
      <Content {content} facts={{ 'Transaction id': transactionId, Pushed: time(content.createdAt) }} />
    {/snippet}
  </Loaded>
</Dialog>
