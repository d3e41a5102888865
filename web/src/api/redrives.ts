import { path, request } from './http';

export type RedriveFilter = Partial<
  Record<'consumerGroup' | 'partition' | 'error' | 'signature' | 'from' | 'to', string | null>
>;

export interface RedriveRequest extends RedriveFilter {
  queue: string;
  ids?: string[];
  /** Dead letters per second. */
  rate: number;
}

export interface RedriveCounts {
  total: number;
  /** Matches that cannot be redriven. They are not in `total`. */
  skipped: number;
}

export interface Redrive extends RedriveFilter, RedriveCounts {
  id: string;
  state: 'running' | 'completed' | 'cancelled';
  idCount: number;
  rate: number;
  redriven: number;
  createdAt: string;
}

/** Returns the newest first. */
export const getRedrives = async (signal: AbortSignal, queue: string) =>
  (await request<{ redrives: Redrive[] }>('GET', 'api/v1/redrives', { query: { queue }, signal })).redrives;

export const startRedrive = (body: RedriveRequest) => request<Redrive>('POST', 'api/v1/redrives', { body });

export const countRedrive = (body: RedriveRequest) =>
  request<RedriveCounts>('POST', 'api/v1/redrives', { body: { ...body, dryRun: true } });

export const cancelRedrive = (id: string) => request<Redrive>('POST', path`api/v1/redrives/${id}/cancel`);
