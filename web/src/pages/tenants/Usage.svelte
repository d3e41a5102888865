<script lang="ts">
  import { getUsage } from '../../api/console';
  import { poll } from '../../lib/poll.svelte';
  import { ratesByBucket } from '../../lib/series';
  import Card from '../../ui/Card.svelte';
  import Chart from '../../ui/Chart.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Segments from '../../ui/Segments.svelte';

  const LINES = [
    { label: 'Messages', tone: 'accent' },
    { label: 'Requests', tone: 'good' },
  ] as const;
  let hours = $state(1);

  const usage = poll(async (signal) => {
    const toMs = Date.now();
    const buckets = { fromMs: toMs - hours * 3_600_000, toMs, minutes: hours > 1 ? 15 : 1 };
    return ratesByBucket(buckets, await getUsage(signal, hours), (row) => row.minute, [
      (row) => row.msgs,
      (row) => row.reqs,
    ]);
  }, 60_000);
</script>

<Card title="Usage" note="Per second">
  {#snippet actions()}<Segments
      label="Time range"
      choices={[
        [1, '1 h'],
        [24, '24 h'],
      ]}
      bind:value={hours}
    />{/snippet}
  <Loaded from={usage}>
    {#snippet children(data)}<Chart
        label="Messages and requests per second over time"
        lines={LINES}
        {data}
      />{/snippet}
  </Loaded>
</Card>
