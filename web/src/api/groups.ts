import { path, request } from './http';

/** The group of consumers that name none. */
export const DEFAULT_GROUP = '__QUEUE_MODE__';

export type SeekTarget = { position: 'earliest' | 'latest' } | { timestamp: string };

export const seekGroup = (group: string, queue: string, target: SeekTarget) =>
  request('POST', path`api/v1/consumer-groups/${group}/queues/${queue}/seek`, { body: target });

export const deleteGroup = (group: string, queue: string) =>
  request('DELETE', path`api/v1/consumer-groups/${group}/queues/${queue}`);
