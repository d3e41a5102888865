<!-- Says when counts are incomplete or old, as they can be with very many partitions. -->
<script lang="ts">
  import type { Queue } from '../../api/queues';
  import { count, duration } from '../../lib/format';

  let { queues = [] }: { queues?: Queue[] } = $props();

  const RECENT_SECONDS = 10;
  const counted = $derived(queues.filter((queue) => queue.counts).length);
  const age = $derived(queues.reduce((oldest, queue) => Math.max(oldest, queue.counts?.ageSeconds ?? 0), 0));
</script>

{#if counted < queues.length}
  <span class="muted">Counting partitions: {count(counted)} of {count(queues.length)} queues done</span>
{:else if age > RECENT_SECONDS}
  <span class="muted">Counts are up to {duration(age)} old</span>
{/if}
