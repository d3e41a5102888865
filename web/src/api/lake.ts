import { path, request } from './http';

/** Of the table's current snapshot. */
export interface Contents extends Record<'rows' | 'files' | 'bytes' | 'snapshots', number> {
  oldestSnapshotAt: string;
  /** The limit on their number has removed snapshots before their age did. */
  snapshotsCapped: boolean;
  missingFiles: string[];
}

export interface Maintenance extends Record<
  'filesRemoved' | 'filesWritten' | 'bytesWritten' | 'objectsDeleted',
  number
> {
  running: boolean;
  lastWindow: number;
  sweptWindow: number;
  expiredBefore: string | null;
  error: string | null;
}

/** An array has JSON pointers. */
export type LatestKey = 'source' | 'partition' | 'key' | string[];

/** A queue's table of latest rows. */
export interface Latest extends Record<'rows' | 'files' | 'bytes' | 'keyless', number> {
  phase: 'building' | 'current' | 'waiting' | 'stopped' | 'refused' | 'failed';
  healthy: boolean;
  /** Why it is not current. */
  reason: string | null;
  key: LatestKey;
  completeThrough: string | null;
  lagSeconds: number | null;
  intervalSeconds: number | null;
  /** Null while nothing is published. */
  metadata: string | null;
}

export interface LakeQueue {
  name: string;
  state: string;
  ownerNode: number | null;
  healthy: boolean | null;
  lagSeconds: number | null;
  lastWindow: { k: number; end: string } | null;
  recordsLost: number;
  recordsSkipped: number;
  lossUnknown: boolean;
  tableError: string | null;
  location: string;
  lastError: { at: string; message: string } | null;
  contents: Contents | null;
  /** Null if it is off. */
  maintenance: Maintenance | null;
  retentionSeconds: number;
  /** The lake has `_key` and `_value`. */
  messageColumns?: true;
  tableName?: string;
  latest?: Latest | null;
}

export interface Bucket {
  name: string;
  endpoint: string;
  region: string;
  prefix: string;
  pathStyle: boolean;
  reachable: boolean | null;
  error: string | null;
}

/** The optional fields are absent if there is no sink, or if its settings are invalid. */
export interface Lake {
  configured: boolean;
  queues: LakeQueue[];
  ok?: boolean;
  phase?: string;
  error?: string | null;
  bucket?: Bucket;
  format?: 'jsonl' | 'parquet';
  compression?: string;
  catalog?: { path: string; namespace: string } | null;
  lagAlarmSeconds?: number;
}

export interface LakeWindow {
  k: number;
  start: string;
  end: string;
  committedAt: string;
  records: number;
  bytes: number;
  objects: number;
  lostRecords: number;
  lost: { partition: string; from: number; to: number }[];
  /** Only of a maintenance window. */
  operation?: string;
}

export type TypedColumn = { name: string; pointer: string; type: string; unit?: string };

export interface Suggestions extends Record<'version' | 'sampled' | 'unknownSchemas', number> {
  columns: TypedColumn[];
  suggested: TypedColumn[];
  atLimit: boolean;
}

/** A column at any depth of a table's schema. */
export interface SchemaField {
  /** With the names of the columns around it, such as `items.element.sku`. */
  name: string;
  pointer: string;
  type: string;
  depth: number;
  source: 'values' | 'schema' | 'declaration';
  automatic: boolean;
  misfits: number;
  /** Of a successor: the column whose name it takes once older files have it too. */
  replaces?: string;
}

/** The optional fields are absent if the queue has never had a typed column. */
export interface TypedColumns {
  /** Those that are declared. */
  columns: TypedColumn[];
  misfits: Record<string, number>;
  /** Whether new fields get columns. */
  automatic?: boolean;
  /** All columns, each before those in it. */
  schema?: SchemaField[];
  ignored?: string[];
  unplacedRows?: number;
}

export const getLake = (signal: AbortSignal) => request<Lake>('GET', 'api/v1/lake', { signal });

/** Returns the newest first. `next` is the `before` of the following page. */
export const getWindows = (signal: AbortSignal, queue: string, before: string) =>
  request<{ windows: LakeWindow[]; next: number | null }>('GET', path`api/v1/lake/queues/${queue}/windows`, {
    query: { before, limit: 40 },
    signal,
  });

export const getColumns = (signal: AbortSignal, queue: string) =>
  request<TypedColumns>('GET', path`api/v1/lake/queues/${queue}/columns`, { signal });

export const getSuggestions = (signal: AbortSignal, queue: string) =>
  request<Suggestions>('GET', path`api/v1/lake/queues/${queue}/suggested-columns`, { signal });

export const setColumns = (queue: string, version: number, columns: TypedColumn[]) =>
  request('PUT', path`api/v1/lake/queues/${queue}/columns`, { body: { version, columns } });

export const setRetention = (queue: string, retentionSeconds: number) =>
  request('PUT', path`api/v1/lake/queues/${queue}/retention`, { body: { retentionSeconds } });

export const maintainTable = (queue: string, job: 'compact' | 'repair') =>
  request('POST', path`api/v1/lake/queues/${queue}/${job}`);

export const setLatest = (
  queue: string,
  key: LatestKey,
  options: { rebuild?: boolean; force?: boolean } = {},
) => request('PUT', path`api/v1/lake/queues/${queue}/latest`, { body: { key, ...options } });

export const turnOffLatest = (queue: string) => request('DELETE', path`api/v1/lake/queues/${queue}/latest`);

export const dropTable = (queue: string) => request('DELETE', path`api/v1/lake/queues/${queue}/table`);

export const acknowledgeLoss = (queue: string) => request('DELETE', path`api/v1/lake/queues/${queue}/loss`);
