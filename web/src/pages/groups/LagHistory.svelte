<script lang="ts">
  import { getLagHistory } from '../../api/groups';
  import { count, duration, INCOMPLETE } from '../../lib/format';
  import { FAST_MS, poll, SLOW_MS } from '../../lib/poll.svelte';
  import { RANGES } from '../../lib/series';
  import Card from '../../ui/Card.svelte';
  import Chart from '../../ui/Chart.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Segments from '../../ui/Segments.svelte';

  let { queue, group }: { queue: string; group: string } = $props();

  const MEASURES = {
    lag: { lines: [{ label: 'Unacknowledged', tone: 'accent' }], format: count },
    lagSeconds: { lines: [{ label: 'Age of the oldest', tone: 'warn' }], format: duration },
  } as const;

  let measure = $state<keyof typeof MEASURES>('lag');
  let minutes = $state(60);
  const history = poll(
    (signal) => getLagHistory(signal, group, queue, minutes),
    (loaded) => (loaded?.series.length ? (SLOW_MS * minutes) / 60 : FAST_MS),
  );
</script>

<Card title="Lag" note={history.data?.complete === false ? INCOMPLETE : undefined}>
  {#snippet actions()}
    <Segments
      label="Unit"
      choices={[
        ['lag', 'Messages'],
        ['lagSeconds', 'Seconds'],
      ]}
      bind:value={measure}
    />
    <Segments label="Time range" choices={RANGES} bind:value={minutes} />
  {/snippet}
  <Loaded from={history}>
    {#snippet children({ series })}
      {#if series.length}
        <Chart
          label="Lag over time"
          {...MEASURES[measure]}
          data={[series.map(({ at }) => Date.parse(at) / 1000), series.map((point) => point[measure])]}
        />
      {:else}
        <Empty title="No samples yet">The broker records the lag about once a minute.</Empty>
      {/if}
    {/snippet}
  </Loaded>
</Card>
