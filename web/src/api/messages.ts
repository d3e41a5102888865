import { request, requestText } from './http';
import { parseKeepingText, withJsonField } from './json';

export type MessageStatus = 'pending' | 'processing' | 'completed' | 'dead_letter';

export interface Message {
  transactionId: string | null;
  partition: string;
  offset: number;
  createdAt: string;
  status: MessageStatus;
  producerSub: string | null;
  payloadAvailable: boolean;
  /** JSON text, as the producer wrote it. */
  payload: string;
}

export type MessageFilter = {
  queue: string;
  partition: string;
  status: string;
  offset: number;
  limit: number;
};

/** The broker sends each payload under both names. */
export const PAYLOAD_FIELDS = ['payload', 'data'];

/** Returns the newest first. */
export async function getMessages(signal: AbortSignal, filter: MessageFilter): Promise<Message[]> {
  const query = { ...filter, from: new Date(0).toISOString() };
  const text = await requestText('GET', 'api/v1/messages', { query, signal });
  return parseKeepingText<{ messages: Message[] }>(text, PAYLOAD_FIELDS).messages;
}

export interface Destination {
  queue: string;
  partition?: string;
  transactionId?: string;
}

export async function pushMessage(destination: Destination, payload: string) {
  const body = `{"items":[${withJsonField(destination, 'payload', payload)}]}`;
  const [result] = await request<[{ status: string; error?: string }]>('POST', 'api/v1/push', { body });
  if (result.status === 'duplicate') throw new Error('The partition already has this transaction id.');
  if (result.status !== 'queued') throw new Error(result.error ?? `The push ended as ${result.status}.`);
}
