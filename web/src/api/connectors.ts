// The PostgreSQL sources and sinks of the tenant, and its HTTP deliveries.
import { ApiError, path, request } from './http';

export interface SourceTable {
  table: string;
  queue: string;
  partitionBy?: 'key' | 'single' | string[] | { hash: number } | null;
  /** An object has the names of its columns. `queues` are those that the column `queue` may name. */
  outbox?: boolean | { queue?: string; queues?: string[] };
  columns?: string[];
  exclude?: string[];
  where?: string;
}

export interface Copy {
  table: string;
  tablesDone: number;
  tables: number;
  rows: number;
  /** Null if a table has never been analyzed. */
  rowsEstimate: number | null;
  /** Why the table is copied again; null in its first copy. */
  reason: string | null;
}

/** The counts start at 0 whenever the connector starts on a node. */
export interface ConnectorStatus {
  phase: 'connecting' | 'waiting_for_slot' | 'snapshot' | 'streaming' | 'running' | 'disabled' | 'error';
  since: string | null;
  messages: number;
  /** The message includes the remedy. */
  error: { code: string; message: string } | null;
  /** They stay until they are acknowledged. */
  alarms: { code: string; message: string; at: string }[];
  advice: string[];
  // Only a source has these.
  pointerLsn?: string | null;
  slotLagBytes?: number | null;
  slotBounded?: boolean | null;
  snapshot?: Copy | null;
  repairs?: number;
  checkedAt?: string | null;
  rejected?: number;
  // Only a sink has these.
  skipped?: number;
  deadLetters?: number;
  held?: number;
  missed?: number;
  swept?: number;
  // Only an HTTP delivery has these.
  requests?: number;
  failedRequests?: number;
}

export interface Connector {
  name: string;
  kind: 'source' | 'sink';
  enabled: boolean;
  deleting?: boolean;
  /** A connector has one of these two. */
  connection?: { host: string; port: number; database: string; user: string; sslMode: string };
  endpoint?: { url: string; secretsSet: number; headerNames: string[] };
  source?: { tables: SourceTable[]; slot: string; publication: string };
  sink?: {
    queue: string;
    consumerGroup: string;
    where?: { field: string; op: string; value?: unknown }[];
    mode?: string;
    table?: string;
    statement?: string;
  };
  status: ConnectorStatus;
  state?: { lease: { node: number } | null };
}

const routeOf = (name: string) => path`api/v1/connectors/${name}`;

export const getConnectors = async (signal: AbortSignal) =>
  (await request<{ connectors: Connector[] }>('GET', 'api/v1/connectors', { signal })).connectors;

/** Returns null if there is no such connector. */
export const getConnector = (signal: AbortSignal, name: string) =>
  request<Connector>('GET', routeOf(name), { signal }).catch((error) => {
    if (error instanceof ApiError && error.status === 404) return null;
    throw error;
  });

/** A PUT replaces every setting, so this reads them again just before. The password stays. */
export async function setConnectorEnabled(name: string, enabled: boolean) {
  const current = await request<Connector>('GET', routeOf(name));
  await request('PUT', routeOf(name), { body: { ...current, enabled } });
}

/** With `table`, the source keeps its slot and copies only that. */
export const resyncConnector = (name: string, table?: string) =>
  request('POST', `${routeOf(name)}/resync`, { query: { table } });

export const acknowledgeAlarms = (name: string) =>
  request<{ acknowledged: unknown[] }>('POST', `${routeOf(name)}/acknowledge`);

/** `deleting` means that a source stays until its slot has been dropped. */
export const deleteConnector = (name: string, keepSlot: boolean) =>
  request<{ deleting?: boolean }>('DELETE', routeOf(name), {
    query: { dropSlot: keepSlot ? false : undefined },
  });
