import { path, request, requestText } from './http';
import { parseKeepingText, withJsonField } from './json';

export type MessageStatus = 'pending' | 'processing' | 'completed' | 'dead_letter';

/** Here and in Content, the Base64 form of a field replaces it if its bytes are not text. */
export interface Header {
  name: string;
  value?: string | null;
  valueBase64?: string;
}

export interface Content {
  /** JSON text, as the producer wrote it. */
  payload: string;
  payloadBase64?: string;
  /** The JSON text of a binary value that has a schema. */
  decoded?: string;
  decodeError?: 'unknown_schema' | 'damaged' | 'too_large' | 'page_full';
  payloadAvailable?: boolean;
  key?: string;
  keyBase64?: string;
  /** The last text value of each name. */
  headers?: Record<string, string>;
  /** All headers; present only if `headers` lacks one. */
  headerList?: Header[];
  /** The producer's, in milliseconds since the epoch. */
  timestamp?: number;
}

export interface Message extends Content {
  queue: string;
  partitionId: string;
  transactionId: string | null;
  partition: string;
  offset: number;
  createdAt: string;
  status: MessageStatus;
  producerSub: string | null;
}

export type MessageFilter = {
  queue: string;
  partition: string;
  status: string;
  offset: number;
  limit: number;
};

interface MessagePage {
  messages: Message[];
  /** `nextOffset` is present if the page has ended early because of its size. */
  pagination: { nextOffset?: number };
}

/** The broker sends each payload under the first two names. */
export const PAYLOAD_FIELDS = ['payload', 'data', 'decoded'];

/** Returns the newest first. */
export async function getMessages(signal: AbortSignal, filter: MessageFilter) {
  const query = { ...filter, from: new Date(0).toISOString() };
  const text = await requestText('GET', 'api/v1/messages', { query, signal });
  return parseKeepingText<MessagePage>(text, PAYLOAD_FIELDS);
}

export async function getMessage(signal: AbortSignal, partitionId: string, transactionId: string) {
  const text = await requestText('GET', path`api/v1/messages/${partitionId}/${transactionId}`, { signal });
  return parseKeepingText<Content & { createdAt: string }>(text, PAYLOAD_FIELDS);
}

export type SearchQuery = Partial<
  Record<'id' | 'key' | 'header' | 'headerValue' | 'pointer' | 'value' | 'partition' | 'from' | 'to', string>
>;

/** The counts are of this step, and `progress` is the share of the whole search. */
interface SearchStep {
  messages: Message[];
  /** The `cursor` of the following step. */
  next: string | null;
  progress: number;
  scanned: number;
  unreadable: number;
  undecoded?: number;
}

export async function searchMessages(
  signal: AbortSignal,
  queue: string,
  query: SearchQuery & { cursor: string; limit: number },
) {
  const text = await requestText('GET', path`api/v1/resources/queues/${queue}/search`, { query, signal });
  return parseKeepingText<SearchStep>(text, PAYLOAD_FIELDS);
}

interface Envelope extends Pick<Content, 'key' | 'payloadBase64'> {
  headers?: Header[];
  queue: string;
  partition?: string;
  transactionId?: string;
  timestamp?: string;
}

export async function pushMessage(envelope: Envelope, payload: string) {
  const body = `{"items":[${withJsonField(envelope, 'payload', payload)}]}`;
  const [result] = await request<[{ status: string; error?: string }]>('POST', 'api/v1/push', { body });
  if (result.status === 'duplicate') throw new Error('The partition already has this transaction id.');
  if (result.status !== 'queued') throw new Error(result.error ?? `The push ended as ${result.status}.`);
}
