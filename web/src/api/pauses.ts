import { path, request } from './http';

/** A queue, one of its groups, or one of its partitions. */
export interface PauseTarget {
  queue: string;
  group?: string;
  partition?: string;
}

function routeOf({ queue, group, partition }: PauseTarget): string {
  if (group) return path`api/v1/consumer-groups/${group}/queues/${queue}`;
  return path`api/v1/resources/queues/${queue}` + (partition ? path`/partitions/${partition}` : '');
}

/** Returns when the target itself was paused, or null. */
export async function getPausedAt(signal: AbortSignal, { queue, group, partition }: PauseTarget) {
  type Pause = { consumerGroup: string | null; partition: string | null; pausedAt: string };
  const { pauses } = await request<{ pauses: Pause[] }>('GET', `${routeOf({ queue })}/pauses`, { signal });
  const own = pauses.find(
    (one) => one.consumerGroup === (group ?? null) && one.partition === (partition ?? null),
  );
  return own?.pausedAt ?? null;
}

export const changePause = (target: PauseTarget, change: 'pause' | 'resume') =>
  request('POST', `${routeOf(target)}/${change}`);
