import { request } from './http';

interface NodeBase {
  nodeId: number;
  role: 'voter' | 'learner';
  state: string;
  local: boolean;
  httpAddr: string;
  /** Entries behind the leader, as the leader sees it. */
  lagEntries?: number | null;
  heartbeatAgeMs?: number | null;
}

export interface ReachableNode extends NodeBase {
  reachable: true;
  hostname: string;
  version: string;
  uptimeSeconds: number;
  appliedIndex: number;
  log: { bytes: number };
  host: { rssBytes: number };
  // A node of an earlier version omits this during an upgrade.
  disk?: { usedPct: number; highPct: number; freeBytes: number; full: boolean };
}

export type ClusterNode = ReachableNode | (NodeBase & { reachable: false });

export interface Cluster {
  leaderId: number | null;
  term: number;
  voters: number[];
  members: ClusterNode[];
}

export const getCluster = (signal: AbortSignal) => request<Cluster>('GET', 'api/v1/raft/members', { signal });

export interface Job {
  name: string;
  group: number;
  leaderOnly: boolean;
  active: boolean;
  lastRunAt: string | null;
  cpuMs: number;
  errors: number;
  lastError: string | null;
  lastErrorAt: string | null;
}

/** Of the node that responds. The filter spares it the statistics of all queues. */
export const getJobs = async (signal: AbortSignal) =>
  (await request<{ jobs?: Job[] }>('GET', 'api/v1/status', { query: { queue: '-' }, signal })).jobs ?? [];
