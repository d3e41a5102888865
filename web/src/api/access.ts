// Grants, the rules that are stored for subjects, and what the broker decides by them.
import { path, request } from './http';

export type ResourceKind =
  'queue' | 'kv' | 'timers' | 'kafkaGroup' | 'transactionalId' | 'cluster' | 'namespace' | 'task';
/** It has one kind. A partition, group or key that is absent means every one. */
export type Resource = Partial<Record<ResourceKind | 'partition' | 'group' | 'key', string>>;
export type Grant = Resource & { ops: string[] };
export type Check = Resource & { op: string };
export type GrantSource = 'credential' | 'allow' | 'rules';

export interface Rules {
  subject: string;
  grants: Grant[];
  version: number;
}

export interface OwnAccess {
  subject: string;
  restricted: boolean;
  grants: Partial<Record<GrantSource, Grant[]>>;
  readNodes: boolean;
  editRules: boolean;
}

export interface Verdict {
  allowed: boolean;
  reason: string;
  by: { source: GrantSource; grant: Grant | null }[];
}

export const CHECKS_MAX = 64;

export const getOwnAccess = (signal?: AbortSignal) =>
  request<OwnAccess>('GET', 'api/v1/access/self', { signal });

export const checkOwnAccess = async (checks: Check[]) =>
  (await request<{ allowed: boolean[] }>('POST', 'api/v1/access/self', { body: { checks } })).allowed;

export const checkAccess = (body: Check & { subject: string; sub?: string }) =>
  request<Verdict>('POST', 'api/v1/access/check', { body });

export function getRules(signal: AbortSignal, after: string) {
  type Page = { default: 'role' | 'nothing'; subjects: Rules[]; next: string | null };
  return request<Page>('GET', 'api/v1/access/rules', { query: { after, limit: 1000 }, signal });
}

/** Fails if someone else changes the rules between its read and its write. */
export async function editRules(subject: string, edit: (grants: Grant[]) => Grant[]) {
  const route = path`api/v1/access/rules/${subject}`;
  const { grants, version } = await request<Rules>('GET', route);
  await request('PUT', route, { body: { grants: edit(grants), version } });
}
