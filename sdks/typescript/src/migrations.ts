/** Settings that keep the migration tools of ORMs from dropping Handfast's tables. */

/** The tables that Handfast and its SDKs keep in an application's database, by default names. */
export const TABLES: readonly string[] = [
  "handfast_marker",
  "handfast_marker_steps",
  "handfast_barrier",
  "handfast_fence",
  "handfast_projection",
  "handfast_outbox",
  "handfast_outbox_owner",
  "handfast_outbox_taken",
];

/** Where Handfast's tables are. */
export interface TableOptions {
  /** The resource's setting `marker_table`, if it is not the default. */
  markerTable?: string;
  /** The schema in PostgreSQL, usually `public`. Leave it out for MariaDB and MySQL. */
  schema?: string;
}

/** For `tables.external` in `prisma.config.ts`. */
export function externalTables({ markerTable, schema }: TableOptions = {}): string[] {
  const names = markerTable ? [...TABLES, markerTable, `${markerTable}_steps`] : TABLES;
  return names.map((name) => (schema && !name.includes(".") ? `${schema}.${name}` : name));
}

/** For `tablesFilter` in `drizzle.config.ts`. */
export function tablesFilter({ markerTable }: Pick<TableOptions, "markerTable"> = {}): string[] {
  const names = externalTables({ markerTable: markerTable?.split(".").at(-1) });
  // One pattern, because a table is kept if any of several patterns accepts it.
  return [`!{${names.join(",")}}`];
}
