// The options of queues and groups. Their names, types and descriptions come from the broker's OpenAPI document.
import { path, request } from './http';

export type RateLimit = Partial<Record<'messages' | 'seconds' | 'burst', number | null>>;
export type Options = Record<string, number | boolean | string | RateLimit | null>;
export type OptionsSchema = 'OptionChanges' | 'GroupOptionChanges';

interface Option {
  description: string;
  /** Absent if the option is only for compatibility. */
  'x-category'?: string;
  /** The first is the value's. Without a `type`, it is a rate limit. */
  anyOf: { type?: string; enum?: string[] }[];
}

type Document = { components: { schemas: Record<OptionsSchema, { properties: Record<string, Option> }> } };
let openapi: Document | undefined;

export async function describeOptions(signal: AbortSignal, schema: OptionsSchema) {
  openapi ??= await request<Document>('GET', 'openapi.json', { signal });
  return Object.entries(openapi.components.schemas[schema].properties)
    .map(([name, option]) => ({
      name,
      category: option['x-category'] ?? '',
      hint: option.description,
      ...option.anyOf[0],
    }))
    .filter(({ category }) => category);
}

/** A limit that is absent or null is the queue's. */
export async function getGroupLimits(signal: AbortSignal, queue: string, group: string): Promise<Options> {
  const route = path`api/v1/resources/queues/${queue}/limits`;
  const { groups } = await request<{ groups: Options[] }>('GET', route, { signal });
  return groups.find(({ consumerGroup }) => consumerGroup === group) ?? {};
}

export const setGroupLimits = (queue: string, group: string, body: Options) =>
  request('POST', path`api/v1/consumer-groups/${group}/queues/${queue}/limits`, { body });
