<!-- The part of the broker's advice that concerns a page. -->
<script lang="ts">
  import { getAdvice, type Problem } from '../../api/advice';
  import { FAST_MS, poll } from '../../lib/poll.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Problems from '../../ui/Problems.svelte';

  let { queue, only = () => true }: { queue: string; only?: (problem: Problem) => boolean } = $props();

  const advice = poll((signal) => getAdvice(signal, queue), FAST_MS);
</script>

{#if advice.error}<Alert tone="warn">Could not check for problems: {advice.error}</Alert>{/if}
<Problems problems={advice.data?.advice.filter(only) ?? []} />
