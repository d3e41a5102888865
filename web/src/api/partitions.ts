import type { ConsumerId } from './groups';
import { path, request } from './http';

export interface Lease {
  id: string;
  firstOffset: number;
  lastOffset: number;
  acquiredAt: string;
  expiresAt: string;
  expired: boolean;
  /** Null if the node that served the pop has restarted or is down. */
  holder: ConsumerId | null;
}

/** Where one group is in one partition. */
export interface Cursor {
  name: string;
  state:
    | 'caught_up'
    | 'paused'
    | 'held'
    | 'throttled'
    | 'leased'
    | 'retry_delay'
    | 'delayed'
    | 'unreadable'
    | 'no_consumer'
    | 'ready';
  reason: string;
  /** The next to read from the log. */
  offset: number;
  pending: number;
  processing: number;
  readyAt: string | null;
  head: { offset: number; transactionId: string | null; createdAt: string | null; redriven: boolean } | null;
  attempts: number;
  failures: number;
  expiredLeases: number;
  lastError: string | null;
  lease: Lease | null;
}

export interface PartitionDetail {
  queue: string;
  name: string;
  id: string;
  /** The broker's time. */
  now: string;
  logStartOffset: number;
  highWatermark: number;
  retainedBytes: number;
  messages: Record<'total' | 'pending' | 'processing' | 'deadLetter', number>;
  groups: Cursor[];
  groupsTruncated: boolean;
}

/** A partition that waits for an operator, after a message's last attempt in one group. */
export interface Hold {
  partition: string;
  consumerGroup: string;
  offset: number;
  messages: number;
  /** False if retention has removed the message since. */
  retained: boolean;
  heldAt: string | null;
  error: string | null;
}

/** The bodies. The broker refuses a `leaseId`, or the `offset` of a head message, that is no longer current. */
interface Controls {
  release: { leaseId?: string };
  skip: { offset: number };
  'dead-letter': { offset: number; error?: string };
  seek: { offset: number };
}

const routeOf = (queue: string, name: string) => path`api/v1/resources/queues/${queue}/partitions/${name}`;

export const getPartition = (signal: AbortSignal, queue: string, name: string, group: string) =>
  request<PartitionDetail>('GET', routeOf(queue, name), { query: { group }, signal });

export const getHolds = (signal: AbortSignal, queue: string, limit: number) =>
  request<{ holds: Hold[]; total: number }>('GET', path`api/v1/resources/queues/${queue}/holds`, {
    query: { limit },
    signal,
  });

export const deletePartition = (queue: string, name: string, force: boolean) =>
  request('DELETE', routeOf(queue, name), { query: { force } });

export const controlCursor = <Name extends keyof Controls>(
  { queue, name }: Pick<PartitionDetail, 'queue' | 'name'>,
  group: string,
  control: Name,
  body: Controls[Name],
) =>
  request<{ released?: boolean }>(
    'POST',
    path`api/v1/consumer-groups/${group}/queues/${queue}/partitions/${name}/${control}`,
    { body },
  );
