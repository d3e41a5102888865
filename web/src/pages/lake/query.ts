import type { Lake, LakeQueue, SchemaField } from '../../api/lake';
import { sqlIdentifier, sqlLiteral } from '../../lib/quoting';
import { splitName } from './schema';

const QUERY_COLUMNS_MAX = 8;

function secret({ bucket }: Lake): string {
  if (bucket?.endpoint === '') return "-- The lake is a directory, so run this on the broker's machine.";
  const url = URL.parse(bucket?.endpoint ?? '');
  const endpoint = url ? `, ENDPOINT ${sqlLiteral(url.host)}, USE_SSL ${url.protocol === 'https:'}` : '';
  const style = bucket?.pathStyle ? ", URL_STYLE 'path'" : '';
  const region = sqlLiteral(bucket?.region ?? '');
  return `CREATE SECRET (TYPE s3, KEY_ID '<key>', SECRET '<secret>', REGION ${region}${endpoint}${style});`;
}

function attach(lake: Lake, catalogPath: string, needsToken: boolean): string {
  const endpoint = sqlLiteral(new URL(`.${catalogPath}`, location.href).href);
  const authorization = needsToken ? "TOKEN '<token>'" : "AUTHORIZATION_TYPE 'none'";
  return `${secret(lake)}\nATTACH '' AS lake (TYPE iceberg, ENDPOINT ${endpoint}, ${authorization});`;
}

const tableOf = (queue: LakeQueue) => sqlIdentifier(queue.tableName ?? queue.name);

function source({ catalog, format }: Lake, queue: LakeQueue): string {
  if (catalog) return `lake.${catalog.namespace}.${tableOf(queue)}`;
  const [read, pattern] = format === 'parquet' ? ['read_parquet', '*.parquet'] : ['read_ndjson', '*.jsonl*'];
  return `${read}(${sqlLiteral(`${queue.location}/**/${pattern}`)}, union_by_name = true)`;
}

/**
 * Returns the first automatic columns, with the fields of each struct in its place. A declared column is left
 * out, because it is listed before the table has it. Returns none while a successor waits, because the table may
 * then hide a name.
 */
function queriedFields(schema: SchemaField[]): SchemaField[] {
  if (schema.some((field) => field.replaces)) return [];
  const structs = new Set(['']); // those whose fields are queried, beginning with the row
  const fields = [];
  for (const field of schema) {
    if (!field.automatic || !structs.has(splitName(field.name).parent)) continue;
    if (field.type === 'struct') structs.add(field.name);
    else fields.push(field);
  }
  return fields.slice(0, QUERY_COLUMNS_MAX);
}

function selected({ name, depth }: SchemaField): string {
  const path = name.split('.').map(sqlIdentifier).join('.');
  return depth > 0 ? `${path} AS ${sqlIdentifier(name)}` : path;
}

/** Returns DuckDB statements that read a queue from the lake. Credentials are left for the user to fill in. */
export function duckdbQuery(
  lake: Lake,
  queue: LakeQueue,
  schema: SchemaField[],
  needsToken: boolean,
): string {
  const from = `FROM ${source(lake, queue)} LIMIT 100;`;
  if (!lake.catalog) return `${secret(lake)}\nSELECT * ${from}`;

  const columns = queriedFields(schema).map(selected);
  const select = columns.length
    ? `SELECT "partition", ts,\n  ${columns.join(',\n  ')}\n${from}`
    : `SELECT * ${from}`;
  return `${attach(lake, lake.catalog.path, needsToken)}\n${select}`;
}

/** Like duckdbQuery(), for the queue's latest table. Returns undefined if there is no catalog. */
export function latestQuery(lake: Lake, queue: LakeQueue, needsToken: boolean): string | undefined {
  if (!lake.catalog) return undefined;
  const select = `SELECT * FROM lake.latest.${tableOf(queue)} LIMIT 100;`;
  return `${attach(lake, lake.catalog.path, needsToken)}\n${select}`;
}
