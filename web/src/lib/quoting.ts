// Quotes the names in the commands and queries that the pages offer for pasting.

/** Returns `text` as one word of a POSIX shell, in quotes only if it needs them. */
export const shellWord = (text: string) =>
  /^[\w./:,@+-]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`;

export const sqlLiteral = (text: string) => `'${text.replaceAll("'", "''")}'`;
export const sqlIdentifier = (text: string) => `"${text.replaceAll('"', '""')}"`;
