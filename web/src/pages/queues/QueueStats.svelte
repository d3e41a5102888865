<script lang="ts">
  import type { Queue } from '../../api/queues';
  import { bytes, count, plural, rate } from '../../lib/format';
  import { sum, totalRates } from '../../lib/queues';
  import Stats from '../../ui/Stats.svelte';

  let { queues }: { queues: Queue[] } = $props();

  const rates = $derived(totalRates(queues));
  const deadLetters = $derived(sum(queues, (queue) => queue.deadLetters));
  const total = (field: 'pending' | 'processing' | 'retained' | 'partitions') =>
    sum(queues, (queue) => queue.counts?.[field]);
</script>

<Stats
  stats={[
    { label: 'Pushed', value: rate(rates?.pushed), note: 'per second' },
    { label: 'Consumed', value: rate(rates?.consumed), note: 'per second, all groups' },
    { label: 'Pending', value: count(total('pending')), note: `and ${count(total('processing'))} leased` },
    { label: 'Dead letters', value: count(deadLetters), tone: deadLetters > 0 && 'warn' },
    {
      label: 'Partitions',
      value: count(total('partitions')),
      note: queues.length === 1 ? undefined : `in ${plural(queues.length, 'queue')}`,
    },
    {
      label: 'Retained',
      value: bytes(sum(queues, (queue) => queue.retainedBytes)),
      note: plural(total('retained'), 'message'),
    },
  ]}
/>
