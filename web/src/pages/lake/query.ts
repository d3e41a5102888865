import type { Lake, LakeQueue, SchemaField } from '../../api/lake';
import { sqlIdentifier, sqlLiteral } from '../../lib/quoting';
import { splitName } from './schema';

const QUERY_COLUMNS_MAX = 8;
const NUMBER_TYPE = /^(int|long|float|double|decimal)/;

function secret({ bucket }: Lake): string {
  if (bucket?.endpoint === '') return "-- The lake is a directory, so run this on the broker's machine.";
  const url = URL.parse(bucket?.endpoint ?? '');
  const endpoint = url ? `, ENDPOINT ${sqlLiteral(url.host)}, USE_SSL ${url.protocol === 'https:'}` : '';
  const style = bucket?.pathStyle ? ", URL_STYLE 'path'" : '';
  const region = sqlLiteral(bucket?.region ?? '');
  return `CREATE SECRET (TYPE s3, KEY_ID '<key>', SECRET '<secret>', REGION ${region}${endpoint}${style});`;
}

function source({ catalog, format }: Lake, queue: LakeQueue): string {
  if (catalog) return `lake.${catalog.namespace}.${sqlIdentifier(queue.name)}`;
  const [read, pattern] = format === 'parquet' ? ['read_parquet', '*.parquet'] : ['read_ndjson', '*.jsonl*'];
  return `${read}(${sqlLiteral(`${queue.location}/**/${pattern}`)}, union_by_name = true)`;
}

/**
 * Returns the first automatic columns, with the fields of each struct in its place. A declared column is left
 * out, because it is listed before the table has it.
 */
function queriedFields(schema: SchemaField[]): SchemaField[] {
  const structs = new Set(['']); // those whose fields are queried, beginning with the row
  const fields = [];
  for (const field of schema) {
    if (!field.automatic || field.replaces || !structs.has(splitName(field.name).parent)) continue;
    if (field.type === 'struct') structs.add(field.name);
    else fields.push(field);
  }
  return fields.slice(0, QUERY_COLUMNS_MAX);
}

/** A number that did not fit its column is in the successor, which older rows may still lack. */
function selected(field: SchemaField, schema: SchemaField[]): string {
  const path = ({ name }: SchemaField) => name.split('.').map(sqlIdentifier).join('.');
  const successor = schema.find(
    ({ replaces, source, type }) =>
      replaces === field.name && source !== 'declaration' && NUMBER_TYPE.test(type),
  );

  const value = successor ? `coalesce(${path(successor)}, ${path(field)})` : path(field);
  return successor || field.depth > 0 ? `${value} AS ${sqlIdentifier(field.name)}` : value;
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

  const columns = queriedFields(schema).map((field) => selected(field, schema));
  const select = columns.length
    ? `SELECT "partition", ts,\n  ${columns.join(',\n  ')}\n${from}`
    : `SELECT * ${from}`;
  const endpoint = sqlLiteral(new URL(`.${lake.catalog.path}`, location.href).href);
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
