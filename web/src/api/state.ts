// Keys, locks and timers.
import { path, request, requestText } from './http';
import { parseKeepingText } from './json';

export const LOCKS_NAMESPACE = 'queen-locks';
/** Holds the state of the sink. Tenants cannot read it. */
export const SINK_NAMESPACE = 'queen-s3';
const PAGE_ROWS = 50;

export interface Page<Row> {
  rows: Row[];
  /** The `after` of the following page. */
  nextAfter: string | null;
}

export interface Key {
  key: string;
  /** JSON text, as it was written. */
  value: string;
  /** Text, because a version can exceed the integers that a number holds. */
  version: string;
  updatedAt: string;
  expiresAt: string | null;
}

export interface Timer {
  timerKey: string;
  partition: string;
  deliverAt: string;
  attempts: number;
  lastError: string | null;
}

export async function getNamespaces(signal: AbortSignal) {
  type Response = { namespaces: { namespace: string; keys: number }[] };
  return (await request<Response>('GET', 'api/v1/resources/kv/namespaces', { signal })).namespaces;
}

export async function getKeys(signal: AbortSignal, namespace: string, prefix: string, after: string) {
  const body = { namespace, prefix, after, limit: PAGE_ROWS };
  const text = await requestText('POST', 'api/v1/resources/kv/list', { body, signal });
  return parseKeepingText<Page<Key>>(text, ['value', 'version']);
}

export const deleteKey = (namespace: string, key: string) =>
  request('DELETE', path`api/v1/kv/${namespace}/${key}`);

export const getTimers = (signal: AbortSignal, queue: string, after: string) =>
  request<Page<Timer>>('GET', path`api/v1/timers/${queue}`, { query: { after, limit: PAGE_ROWS }, signal });

export const cancelTimer = (queue: string, key: string) =>
  request('DELETE', path`api/v1/timers/${queue}/${key}`);
