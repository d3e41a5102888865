<!-- The broker's history by minute, or the rates that this page has seen since it was opened. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { getThroughput, type Queue, type Rates, type Throughput } from '../../api/queues';
  import { INCOMPLETE } from '../../lib/format';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import { totalRates } from '../../lib/queues';
  import { RANGES, ratesByBucket, type ChartData } from '../../lib/series';
  import Card from '../../ui/Card.svelte';
  import Chart from '../../ui/Chart.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Segments from '../../ui/Segments.svelte';

  let { queues, only }: { queues: Queue[]; only?: string } = $props();

  const LIVE = 0;
  const LIVE_SAMPLES_MAX = 100;
  const LINES = [
    { label: 'Pushed', tone: 'accent' },
    { label: 'Consumed', tone: 'good' },
  ] as const;
  const LINES_WITH_FAILED = [...LINES, { label: 'Failed', tone: 'bad' }] as const;

  let minutes = $state(60);
  let samples = $state.raw<(Rates & { seconds: number })[]>([]);

  // Longer ranges cost the broker more to read, and change less.
  const history = poll(
    async (signal) => (minutes === LIVE ? null : getThroughput(signal, minutes, only)),
    () => SLOW_MS * Math.max(minutes / 60, 1),
  );
  const live = $derived<ChartData>([
    samples.map(({ seconds }) => seconds),
    samples.map(({ pushed }) => pushed),
    samples.map(({ consumed }) => consumed),
  ]);

  $effect(() => {
    const rates = totalRates(queues);
    if (rates)
      samples = [...untrack(() => samples), { ...rates, seconds: Date.now() / 1000 }].slice(
        -LIVE_SAMPLES_MAX,
      );
  });

  function chartOf({ timeRange, bucketMinutes, series }: Throughput): ChartData {
    const buckets = {
      fromMs: Date.parse(timeRange.from),
      toMs: Date.parse(timeRange.to),
      minutes: bucketMinutes,
    };
    return ratesByBucket(buckets, series, (row) => row.bucket, [
      (row) => row.pushMessages,
      (row) => row.ackSuccess,
      (row) => row.ackFailed,
    ]);
  }
</script>

<Card title="Throughput" note={history.data?.complete === false ? INCOMPLETE : 'Messages per second'}>
  {#snippet actions()}<Segments
      label="Time range"
      choices={[[LIVE, 'Live'], ...RANGES]}
      bind:value={minutes}
    />{/snippet}
  <Loaded from={history}>
    {#snippet children(loaded)}
      {#if loaded}
        <Chart
          label="Messages per second over time"
          lines={loaded.series.some((row) => row.ackFailed) ? LINES_WITH_FAILED : LINES}
          data={chartOf(loaded)}
        />
      {:else}
        <Chart label="Messages per second since this page was opened" lines={LINES} data={live} />
      {/if}
    {/snippet}
  </Loaded>
</Card>
