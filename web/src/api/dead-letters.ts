import { path, request, requestText } from './http';
import { parseKeepingText } from './json';
import { PAYLOAD_FIELDS, type Content } from './messages';

export interface DeadLetter extends Content {
  id: string;
  partition: string | null;
  partitionId: string;
  consumerGroup: string;
  transactionId: string;
  errorMessage: string;
  retryCount: number;
  failedAt: string;
}

/** The most frequent errors among the newest `sample` dead letters, with numbers and ids replaced. */
export interface ErrorSignatures {
  rowsNow: number;
  sample: number;
  signatures: { text: string; n: number; share: number }[];
}

export type DeadLetterFilter = { queue: string; signature: string; offset: number; limit: number };

export async function getDeadLetters(signal: AbortSignal, query: DeadLetterFilter) {
  const text = await requestText('GET', 'api/v1/dlq', { query, signal });
  return parseKeepingText<{ messages: DeadLetter[]; total: number }>(text, PAYLOAD_FIELDS);
}

export const getErrorSignatures = (signal: AbortSignal, queue: string) =>
  request<ErrorSignatures>('GET', 'api/v1/analytics/dlq-signatures', {
    query: { queue, limit: 1000 },
    signal,
  });

/** Deletes the dead letters of this message in all groups. */
export const deleteDeadLetter = ({ partitionId, transactionId }: DeadLetter) =>
  request('DELETE', path`api/v1/messages/${partitionId}/${transactionId}`);

export const purgeDeadLetters = (queue: string) => request('DELETE', 'api/v1/dlq', { query: { queue } });
