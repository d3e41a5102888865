import { path, request } from './http';
import type { Options } from './options';

export interface Backlog {
  pending: number;
  processing: number;
  partitionsPending: number;
  lagSeconds: number;
  oldestPartition: string | null;
}

/** What messages can wait for although consumers are idle. */
export const LIMITS = {
  hold: 'Held',
  partition_rate: 'At partitionRateLimit',
  concurrency: 'At maxConcurrency',
  group_rate: 'At rateLimit',
};

export type Group = Backlog & {
  name: string;
  paused: boolean;
  kind?: 'kafka' | 'share';
  limitedBy?: keyof typeof LIMITS;
};

export interface QueueCounts extends Backlog {
  ageSeconds: number;
  partitions: number;
  retained: number;
  groups: Group[];
}

/** Messages per second. */
export interface Rates {
  pushed: number;
  consumed: number;
}

export interface Queue {
  name: string;
  namespace: string | null;
  task: string | null;
  paused: boolean;
  deadLetters: number;
  retainedBytes: number;
  /** Null until the broker has counted the partitions. */
  counts: QueueCounts | null;
  rates: Rates | null;
  /** Present if only this queue was requested. */
  options?: Options;
  /** Present if the queue has a maxSize. */
  size?: { messages: number; maxSize: number };
  topic?: { partitioning: 'number' | 'key'; partitions: number };
}

export interface Partition {
  id: string;
  partition: string;
  pending: number;
  processing: number;
  lagSeconds: number | null;
}

export interface Throughput {
  timeRange: { from: string; to: string };
  bucketMinutes: number;
  complete: boolean;
  series: { bucket: string; pushMessages: number; ackSuccess: number; ackFailed: number }[];
}

export async function getQueues(signal: AbortSignal, queue?: string): Promise<Queue[]> {
  const options = { query: { queue }, signal };
  return (await request<{ queues: Queue[] }>('GET', 'api/v1/resources/summary', options)).queues;
}

export const getBusiestPartitions = (signal: AbortSignal, queue: string, limit: number) =>
  request<{ partitions: Partition[]; truncated?: true }>('GET', 'api/v1/resources/partitions', {
    query: { queue, limit },
    signal,
  });

export const getThroughput = (signal: AbortSignal, minutes: number, queue?: string) =>
  request<Throughput>('GET', 'api/v1/analytics/throughput', {
    query: { queue, from: new Date(Date.now() - minutes * 60_000).toISOString() },
    signal,
  });

/** Creates the queue if it does not exist. Options that are not given keep their values. */
// `options` has only what the user has edited and confirmed, so a false here is meant.
export const configureQueue = (queue: string, options: Options) =>
  request('POST', 'api/v1/configure', {
    body: { queue, options, ...(options.encryptionEnabled === false && { endEncryption: true }) },
  });

export const deleteQueue = (queue: string) => request('DELETE', path`api/v1/resources/queues/${queue}`);

export const purgeQueue = (queue: string, force: boolean) =>
  request<{ messages: number }>('POST', path`api/v1/resources/queues/${queue}/purge`, { query: { force } });
