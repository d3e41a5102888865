import type { Lake, LakeQueue } from '../../api/lake';

const literal = (text: string) => `'${text.replaceAll("'", "''")}'`;
const identifier = (text: string) => `"${text.replaceAll('"', '""')}"`;

function secret({ bucket }: Lake): string {
  if (bucket?.endpoint === '') return "-- The lake is a directory, so run this on the broker's machine.";
  const url = URL.parse(bucket?.endpoint ?? '');
  const endpoint = url ? `, ENDPOINT ${literal(url.host)}, USE_SSL ${url.protocol === 'https:'}` : '';
  const style = bucket?.pathStyle ? ", URL_STYLE 'path'" : '';
  const region = literal(bucket?.region ?? '');
  return `CREATE SECRET (TYPE s3, KEY_ID '<key>', SECRET '<secret>', REGION ${region}${endpoint}${style});`;
}

function source({ catalog, format }: Lake, queue: LakeQueue): string {
  if (catalog) return `lake.${catalog.namespace}.${identifier(queue.name)}`;
  const [read, pattern] = format === 'parquet' ? ['read_parquet', '*.parquet'] : ['read_ndjson', '*.jsonl*'];
  return `${read}(${literal(`${queue.location}/**/${pattern}`)}, union_by_name = true)`;
}

/** Returns DuckDB statements that read a queue from the lake. Credentials are left for the user to fill in. */
export function duckdbQuery(lake: Lake, queue: LakeQueue, needsToken: boolean): string {
  const select = `SELECT * FROM ${source(lake, queue)} LIMIT 100;`;
  if (!lake.catalog) return `${secret(lake)}\n${select}`;
  const endpoint = literal(new URL(`.${lake.catalog.path}`, location.href).href);
  const authorization = needsToken ? "TOKEN '<token>'" : "AUTHORIZATION_TYPE 'none'";
  return [
    secret(lake),
    `ATTACH '' AS lake (TYPE iceberg, ENDPOINT ${endpoint}, ${authorization});`,
    select,
  ].join('\n');
}

/** Returns the query of "The latest state" in docs/guides/iceberg.md; a test compares the two. */
export function latestStateQuery(lake: Lake, queue: LakeQueue, byKey: boolean): string {
  const [entity, filter] =
    byKey && queue.messageColumns ? ['_key', ' WHERE _key IS NOT NULL'] : ['"partition"', ''];
  return [
    `SELECT * FROM ${source(lake, queue)}${filter}`,
    `QUALIFY row_number() OVER (PARTITION BY ${entity} ORDER BY ts DESC, "offset" DESC) = 1`,
    `  AND ${queue.messageColumns ? '(payload IS NOT NULL OR _value IS NOT NULL)' : 'payload IS NOT NULL'};`,
  ].join('\n');
}
