// What the broker's rules find wrong, and what an operator should do about it.
import { request } from './http';

export interface Problem {
  rule: string;
  severity: 'warning' | 'failure';
  title: string;
  remedy: string;
  error: string | null;
  /** The page where it can be fixed. */
  link: string;
  group: string | null;
  partition: string | null;
}

export interface Advice {
  advice: Problem[];
  /** Includes the problems that the response had no room for. */
  total: number;
  /** False while something has not been checked. */
  complete: boolean;
}

export const getAdvice = (signal: AbortSignal, queue?: string) =>
  request<Advice>('GET', 'api/v1/advice', { query: { queue }, signal });

export const getNodeAdvice = (signal: AbortSignal) =>
  request<Advice>('GET', 'api/v1/raft/advice', { signal });
