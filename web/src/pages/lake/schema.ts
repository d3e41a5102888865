import type { SchemaField, TypedColumns } from '../../api/lake';

export type SchemaRow = SchemaField & { unit?: string };

/** Returns all columns, each before those in it. Without a `schema`, the declared ones are all there are. */
export function schemaRows({ columns, misfits, schema }: TypedColumns): SchemaRow[] {
  const units = new Map(columns.map(({ name, unit }) => [name, unit]));
  if (schema) return schema.map((field) => ({ ...field, unit: units.get(field.name) }));

  const counts = new Map(Object.entries(misfits));
  return columns.map((column) => ({
    ...column,
    depth: 0,
    source: 'declaration',
    automatic: false,
    misfits: counts.get(column.name) ?? 0,
  }));
}

/** Splits a name into that of the column around it, which is empty at the top, and the column's own. */
export function splitName(name: string): { parent: string; own: string } {
  const dot = name.lastIndexOf('.');
  return { parent: name.slice(0, Math.max(dot, 0)), own: name.slice(dot + 1) };
}
