// Turns counts per bucket into the columns of a chart.

/** Times in seconds since the epoch, then one column for each line. */
export type ChartData = [number[], ...number[][]];

/** The choices of a chart's time range, in minutes. */
export const RANGES: [number, string][] = [
  [60, '1 h'],
  [360, '6 h'],
  [1440, '24 h'],
];

interface Buckets {
  fromMs: number;
  toMs: number;
  minutes: number;
}

/** Returns rates per second. Buckets without a row are 0, and rows of one bucket are added. */
export function ratesByBucket<Row>(
  { fromMs, toMs, minutes }: Buckets,
  rows: Row[],
  timeOf: (row: Row) => string,
  counts: ((row: Row) => number)[],
): ChartData {
  const widthMs = minutes * 60_000;
  const first = Math.ceil(fromMs / widthMs);
  const length = Math.floor(toMs / widthMs) - first + 1;
  const starts = Array.from({ length }, (_, index) => (first + index) * widthMs);
  const byStart = Map.groupBy(rows, (row) => Math.floor(Date.parse(timeOf(row)) / widthMs) * widthMs);
  // The last bucket is incomplete. The minimum keeps its first few messages from looking like a peak.
  const secondsOf = (start: number) => Math.min(widthMs, Math.max(toMs - start, 5_000)) / 1000;
  const column = (count: (row: Row) => number) =>
    starts.map(
      (start) => (byStart.get(start) ?? []).reduce((n, row) => n + count(row), 0) / secondsOf(start),
    );
  return [starts.map((start) => start / 1000), ...counts.map(column)];
}
