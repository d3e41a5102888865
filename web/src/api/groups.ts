import { path, request } from './http';

/** The group of consumers that name none. */
export const DEFAULT_GROUP = '__QUEUE_MODE__';

export const GROUP_KINDS = { kafka: 'Kafka consumer group', share: 'Kafka share group' };

export type SeekTarget = { position: 'earliest' | 'latest' } | { timestamp: string };

export const seekGroup = (group: string, queue: string, target: SeekTarget) =>
  request('POST', path`api/v1/consumer-groups/${group}/queues/${queue}/seek`, { body: target });

export const deleteGroup = (group: string, queue: string) =>
  request('DELETE', path`api/v1/consumer-groups/${group}/queues/${queue}`);

export interface ConsumerId {
  name: string | null;
  address: string;
  subject: string | null;
}

export interface Consumer extends ConsumerId {
  idleSeconds: number;
  waitingPops: number;
  leasedPartitions: number;
  delivered: number;
}

interface LagHistory {
  complete: boolean;
  series: { at: string; lag: number; lagSeconds: number }[];
}

export const getConsumers = (signal: AbortSignal, group: string, queue: string) =>
  request<{ complete: boolean; consumers: Consumer[] }>(
    'GET',
    path`api/v1/consumer-groups/${group}/consumers`,
    { query: { queue }, signal },
  );

export const getLagHistory = (signal: AbortSignal, group: string, queue: string, minutes: number) =>
  request<LagHistory>('GET', path`api/v1/consumer-groups/${group}/queues/${queue}/lag`, {
    query: { from: new Date(Date.now() - minutes * 60_000).toISOString() },
    signal,
  });
