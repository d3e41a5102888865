// The proxy's console, which acts on the selected cluster and needs a session.
import type { Grant } from './access';
import { path, request } from './http';

export const SCOPES = ['read', 'produce', 'consume', 'admin'];

/** A limit of null is unlimited. */
export interface Account {
  slug: string;
  status: string;
  role: string;
  plan: { code: string; monthly_msgs_quota: number | null };
  usage: { month: string; msgs: number };
  push_block: 'storage' | 'monthly_quota' | null;
  memory: { used_bytes: number; limit_bytes: number | null };
  storage: { max_retained_bytes: number | null; retained_bytes: number | null };
  limits: Record<'max_req_per_sec' | 'max_msgs_per_sec' | 'max_queues', number | null>;
}

export interface UsageRow {
  minute: string;
  reqs: number;
  msgs: number;
}

export interface ApiKey {
  id: string;
  name: string;
  scopes: string[];
  /** Absent if the key reaches every name. */
  grants?: Grant[];
  created_at: string;
  last_used_at: string | null;
  revoked_at: string | null;
}

export const getAccount = (signal: AbortSignal) =>
  request<Account>('GET', 'api/console/overview', { signal });

export const getUsage = (signal: AbortSignal, hours: number) =>
  request<UsageRow[]>('GET', 'api/console/usage', { query: { hours }, signal });

export const getApiKeys = (signal: AbortSignal) => request<ApiKey[]>('GET', 'api/console/keys', { signal });

export const createApiKey = (name: string, scopes: string[], grants?: Grant[]) =>
  request<{ key: string }>('POST', 'api/console/keys', { body: { name, scopes, grants } });

export const revokeApiKey = (id: string) => request('DELETE', path`api/console/keys/${id}`);
