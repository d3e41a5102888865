import { path, request } from './http';

export interface Erasure {
  /** Sentences. */
  notes: string[];
  queue: string;
  partition: string;
  state: 'running' | 'completed';
  erasedBefore: string;
  completedAt: string | null;
  removed: Record<'messages' | 'deadLetters' | 'timers' | 'traces' | 'streamState', number>;
  lake: {
    state: 'none' | 'pending' | 'rewriting' | 'kept' | 'deleting' | 'erased' | 'incomplete';
    rows: number;
    files: number;
  };
  /** Both are sentences. */
  waitingFor: string[];
  remains: string[];
}

/** Returns the running ones first, and then the newest. */
export const getErasures = (signal: AbortSignal, queue: string, partition?: string) =>
  request<{ erasures: Erasure[]; total: number }>('GET', 'api/v1/erasures', {
    query: { queue, partition },
    signal,
  });

export const erasePartition = (queue: string, name: string, wholePartition: boolean) =>
  request<Erasure>('POST', path`api/v1/resources/queues/${queue}/partitions/${name}/erasure`, {
    query: { wholePartition },
  });
