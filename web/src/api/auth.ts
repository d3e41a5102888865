import { request } from './http';
import type { OidcClient } from './oidc';

export interface Capabilities {
  read: boolean;
  push: boolean;
  configure: boolean;
  remove: boolean;
  writeState: boolean;
  readNodes: boolean;
}

export interface Access {
  listener: 'broker' | 'proxy';
  credential: 'missing' | 'not_needed' | 'token' | 'session';
  subject: string;
  can: Capabilities;
  oidc?: OidcClient;
}

/** A tenant's isolated set of queues. It is not a Raft cluster. */
export interface TenantCluster {
  slug: string;
  tenant_slug: string;
  role: string;
  status: string;
}

export interface User {
  clusters: TenantCluster[];
  acting_cluster: { slug: string } | null;
}

export const getAccess = () => request<Access>('GET', 'auth/access');
export const getUser = () => request<User>('GET', 'auth/me');
export const logIn = (email: string, password: string) =>
  request('POST', 'auth/login', { body: { email, password } });
export const logOut = () => request('POST', 'auth/logout');
