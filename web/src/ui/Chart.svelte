<!-- Values over time. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import uPlot from 'uplot';
  import 'uplot/dist/uPlot.min.css';
  import { compact, rate, time } from '../lib/format';
  import type { ChartData } from '../lib/series';
  import { theme } from '../lib/theme.svelte';
  import type { Tone } from './tone';

  interface Props {
    label: string;
    /** One for each column of `data` after the times. Further columns are not drawn. */
    lines: readonly { label: string; tone: Tone }[];
    data: ChartData;
    /** For the legend. The default is for rates. */
    format?: (value: number | undefined) => string;
  }
  let { label, lines, data, format = (value) => `${rate(value)}/s` }: Props = $props();

  const HEIGHT = 200;
  const SPAN_SECONDS_MIN = 60;
  let container: HTMLElement;
  let width = $state(0);
  let plot = $state.raw<uPlot>();
  let hovered = $state<number | null>();
  const drawn = $derived(data.slice(0, lines.length + 1) as ChartData);
  const index = $derived(hovered ?? data[0].length - 1);
  const seconds = $derived(data[0][index]);

  // A canvas cannot use CSS variables, so the browser resolves them first.
  function color(token: string, opacity = 1): string {
    container.style.color = `var(--${token})`;
    return getComputedStyle(container).color.replace(')', `, ${opacity})`);
  }

  function clockTimes(_: uPlot, ticks: number[], _axis: number, _space: number, stepSeconds: number) {
    return ticks.map((tick) =>
      time(new Date(tick * 1000).toISOString()).slice(11, stepSeconds < 60 ? 19 : 16),
    );
  }

  function options(): uPlot.Options {
    const axis = {
      stroke: color('muted'),
      ticks: { show: false },
      font: `12px ${getComputedStyle(container).fontFamily}`,
    };
    return {
      width,
      height: HEIGHT,
      legend: { show: false },
      cursor: { y: false, drag: { x: false } },
      scales: {
        x: { range: (_, min, max) => [Math.min(min, max - SPAN_SECONDS_MIN), max] },
        y: { range: (_, _min, max) => [0, Math.max(max * 1.1, 1)] },
      },
      axes: [
        { ...axis, size: 28, space: 90, grid: { show: false }, values: clockTimes },
        {
          ...axis,
          size: 44,
          space: 40,
          grid: { stroke: color('line'), width: 1 },
          values: (_, ticks) => ticks.map(compact),
        },
      ],
      series: [
        {},
        ...lines.map(({ tone }) => ({
          stroke: color(tone),
          fill: color(tone, 0.07),
          width: 1.5,
          points: { show: (self: uPlot) => self.data[0].length === 1, size: 6, fill: color(tone) },
        })),
      ],
      hooks: { setCursor: [({ cursor }) => (hovered = cursor.idx)] },
    };
  }

  $effect(() => {
    void [theme.isDark, lines]; // both are fixed when a plot is created
    const created = untrack(() => new uPlot(options(), drawn, container));
    plot = created;
    return () => created.destroy();
  });
  $effect(() => plot?.setData(drawn));
  $effect(() => plot?.setSize({ width, height: HEIGHT }));
</script>

<div>
  <div class="plot" role="img" aria-label={label} bind:this={container} bind:clientWidth={width}></div>
  <div class="legend">
    {#each lines as line, column (line.label)}
      <span class={line.tone}><i></i>{line.label} <strong>{format(data[column + 1]?.[index])}</strong></span>
    {/each}
    {#if seconds}<span class="at muted">{time(new Date(seconds * 1000).toISOString())}</span>{/if}
  </div>
</div>

<style>
  .plot {
    height: 200px;
    overflow: hidden;
  }

  .legend {
    display: flex;
    flex-wrap: wrap;
    gap: 4px 20px;
    margin-top: 4px;
    font-size: 0.8125rem;
  }

  i {
    display: inline-block;
    width: 12px;
    height: 3px;
    margin-right: 6px;
    background: var(--tone);
    vertical-align: middle;
  }

  .at {
    margin-left: auto;
  }
</style>
