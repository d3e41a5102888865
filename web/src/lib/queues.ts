// What several pages derive from the list of queues.
import { getQueues, type Backlog, type Group, type Queue, type Rates } from '../api/queues';
import { FAST_MS, poll, SLOW_MS } from './poll.svelte';

/** The broker reports a group that is further behind as lagging. */
const LAGGING_SECONDS = 300;
const COUNTING_MS = 250;
const INTERVAL_MS_PER_QUEUE = 6;

export type GroupOnQueue = Group & { queue: string };

/**
 * The broker counts some more partitions with each request, so this is short until it has all. It then grows
 * with the list, whose size decides what a reload costs the broker and the browser.
 */
function intervalOf(queues: Queue[] = []): number {
  if (queues.some((queue) => !queue.counts)) return COUNTING_MS;
  return Math.min(Math.max(queues.length * INTERVAL_MS_PER_QUEUE, FAST_MS), SLOW_MS);
}

export const pollQueues = (only?: () => string) => poll((signal) => getQueues(signal, only?.()), intervalOf);

export const isLagging = (backlog: Backlog) => backlog.lagSeconds > LAGGING_SECONDS;

export function sum<T>(items: T[], value: (item: T) => number | undefined): number {
  return items.reduce((total, item) => total + (value(item) ?? 0), 0);
}

export function totalRates(queues: Queue[]): Rates | undefined {
  if (queues.length && queues.every((queue) => !queue.rates)) return undefined;
  return {
    pushed: sum(queues, (queue) => queue.rates?.pushed),
    consumed: sum(queues, (queue) => queue.rates?.consumed),
  };
}

export function groupsOf(queues: Queue[]): GroupOnQueue[] {
  return queues.flatMap(
    ({ name, paused, counts }) =>
      counts?.groups.map((group) => ({ ...group, queue: name, paused: paused || group.paused })) ?? [],
  );
}

export function matches(search: string, ...texts: (string | null)[]): boolean {
  return texts.some((text) => text?.toLowerCase().includes(search.toLowerCase()));
}
