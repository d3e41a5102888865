import type { Lake, LakeQueue } from '../../api/lake';

const literal = (text: string) => `'${text.replaceAll("'", "''")}'`;
const identifier = (text: string) => `"${text.replaceAll('"', '""')}"`;

function secret({ bucket }: Lake): string {
  const url = URL.parse(bucket?.endpoint ?? '');
  const endpoint = url ? `, ENDPOINT ${literal(url.host)}, USE_SSL ${url.protocol === 'https:'}` : '';
  const style = bucket?.pathStyle ? ", URL_STYLE 'path'" : '';
  const region = literal(bucket?.region ?? '');
  return `CREATE SECRET (TYPE s3, KEY_ID '<key>', SECRET '<secret>', REGION ${region}${endpoint}${style});`;
}

/** Returns DuckDB statements that read a queue from the lake. Credentials are left for the user to fill in. */
export function duckdbQuery(lake: Lake, queue: LakeQueue, needsToken: boolean): string {
  if (!lake.catalog) {
    const [read, pattern] =
      lake.format === 'parquet' ? ['read_parquet', '*.parquet'] : ['read_ndjson', '*.jsonl*'];
    const files = literal(`${queue.location}/**/${pattern}`);
    return `${secret(lake)}\nSELECT * FROM ${read}(${files}, union_by_name = true) LIMIT 100;`;
  }
  const endpoint = literal(new URL(`.${lake.catalog.path}`, location.href).href);
  const authorization = needsToken ? "TOKEN '<token>'" : "AUTHORIZATION_TYPE 'none'";
  return [
    secret(lake),
    `ATTACH '' AS lake (TYPE iceberg, ENDPOINT ${endpoint}, ${authorization});`,
    `SELECT * FROM lake.${lake.catalog.namespace}.${identifier(queue.name)} LIMIT 100;`,
  ].join('\n');
}
