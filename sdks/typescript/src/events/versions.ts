/**
 * The table `handfast_projection`, with a row for each version of a projection.
 *
 * A version is `building`, then `swapping`, then `live`. The transaction that makes it `swapping`
 * ends all earlier versions. The views follow in another one, because MySQL cannot change them in
 * the same; after a crash, that is done again.
 */

import {
  borrow,
  commit,
  type Connection,
  type ConnectionOf,
  createMissing,
  dialectOf,
  execute,
  type Pool,
  text,
} from "../database.js";
import { outsideTransaction } from "../session/scope.js";
import { PROJECTION } from "../sql.js";

/** Names become part of statements. With its version, a name must fit PostgreSQL's 63 bytes. */
const NAME = /^[a-z][a-z0-9_]{0,47}$/;
const STATES = ["building", "swapping", "live", "replaced"] as const;

/** A version of a projection. */
export interface Row {
  name: string;
  version: number;
  position: number;
  state: (typeof STATES)[number];
  tables: readonly string[];
}

/** The projection cannot go on: trying again does not help. */
export class ProjectionError extends Error {
  override readonly name = "ProjectionError";

  constructor(
    readonly code: "setup" | "replaced",
    message: string,
  ) {
    super(message);
  }
}

/** The rows and tables of one projection. */
export class Versions<P extends Pool> {
  constructor(
    private readonly pool: P,
    private readonly own: Pick<Row, "name" | "version" | "tables">,
  ) {
    const odd = [own.name, ...own.tables].find((name) => !NAME.test(name));
    if (odd !== undefined) {
      const must = "have up to 48 of the characters a-z, 0-9 and _, and begin with a letter";
      throw new ProjectionError("setup", `the name "${odd}" must ${must}`);
    }
    if (!Number.isInteger(own.version) || own.version < 0 || own.version >= 2 ** 32) {
      throw new ProjectionError("setup", "`version` must be a whole number from 0 to 4294967295");
    }
  }

  /** Replaces each `{table}` by the table's name in this version. */
  readonly sql = (statement: string): string =>
    statement.replace(/\{(\w+)\}/g, (whole, name: string) =>
      this.own.tables.includes(name) ? table(name, this.own.version) : whole,
    );

  /** Runs `work` in a transaction. While it is `alone`, nobody else changes tables or views. */
  within<T>(alone: boolean, work: (db: ConnectionOf<P>) => Promise<T>): Promise<T> {
    const run = () =>
      borrow(this.pool, async (db, discard) => {
        try {
          await this.#run(db, "begin");
          // MySQL's lock ends only with the connection.
          if (alone && dialectOf(db) === "mysql") discard();
          if (alone && Number((await this.#run(db, "alone"))[0]?.[0]) !== 1) {
            throw new Error("another projection is changing its tables");
          }
          const result = await work(db);
          await commit(db);
          return result;
        } catch (error) {
          await db.query("ROLLBACK").catch(discard);
          throw error;
        }
      });
    return outsideTransaction(run);
  }

  /** The row of this version. If there is none, it is made, and `create` makes the tables. */
  open(create: (db: ConnectionOf<P>) => unknown): Promise<Row> {
    const { name, version, tables } = this.own;
    return this.within(true, async (db) => {
      await createMissing(db, PROJECTION[dialectOf(db)].schema);
      const all = await this.#others(db);
      if (!all.some((row) => row.name === name && row.version === version)) {
        // In MySQL, a crash may have left them.
        await this.#drop(db, this.own);
        await create(db);
        await this.#run(db, "insert", { tables: tables.join(" ") });
      }
      const row = await this.lock(db);
      if (row.tables.join() === tables.join()) return row;
      throw new ProjectionError("setup", "`tables` has changed: raise `version`");
    });
  }

  /** Locks the row of this version until the transaction ends. */
  async lock(db: Connection): Promise<Row> {
    const [row] = await this.#select(db, "lock");
    if (row && row.state !== "replaced") return row;
    await this.#others(db);
    throw new ProjectionError("setup", "its row in `handfast_projection` was deleted");
  }

  /** Ends the earlier versions when the transaction commits. Returns how far they have come. */
  async replace(db: Connection): Promise<number> {
    const earlier = await this.#select(db, "lock_earlier");
    await this.#run(db, "replace");
    return Math.max(0, ...earlier.map((row) => row.position));
  }

  /** Writes the row of this version, which must be locked. */
  async write(db: Connection, { position, state }: Row): Promise<void> {
    await this.#run(db, "write", { position: Number(position), state });
  }

  /** Gives the views to this version, and drops the tables of earlier ones. */
  swap(): Promise<Row> {
    return this.within(true, async (db) => {
      const row = await this.lock(db);
      if (row.state === "swapping") {
        for (const view of row.tables) {
          await this.#run(db, "show", { view, table: table(view, row.version) });
        }
        for (const old of await this.#select(db, "earlier")) {
          for (const view of old.tables.filter((name) => !row.tables.includes(name))) {
            await this.#run(db, "drop_view", { view });
          }
          await this.#drop(db, old);
        }
        await this.#run(db, "finish");
      }
      return { ...row, state: "live" };
    });
  }

  /** All rows. Throws if a later version, or another projection, has this one's place. */
  async #others(db: Connection): Promise<Row[]> {
    const all = await this.#select(db, "all");
    for (const { name, version, state, tables } of all) {
      const shared = tables.find((one) => this.own.tables.includes(one));
      if (name === this.own.name && version > this.own.version && state !== "building") {
        throw new ProjectionError("replaced", `version ${version} has replaced this one`);
      } else if (name !== this.own.name && shared) {
        throw new ProjectionError("setup", `\`${shared}\` belongs to the projection \`${name}\``);
      }
    }
    return all;
  }

  async #drop(db: Connection, { tables, version }: Pick<Row, "tables" | "version">): Promise<void> {
    // Later tables may refer to earlier ones.
    for (const name of tables.toReversed()) {
      await this.#run(db, "drop_table", { table: table(name, version) });
    }
  }

  async #select(
    db: Connection,
    which: "all" | "lock" | "earlier" | "lock_earlier",
  ): Promise<Row[]> {
    return (await this.#run(db, which)).map((columns) => {
      const [name = "", version, position, said, names = ""] = columns.map(text);
      const [state, tables] = [
        STATES.find((one) => one === said),
        names.split(" ").filter(Boolean),
      ];
      if (state && tables.every((one) => NAME.test(one))) {
        return { name, version: Number(version), position: Number(position), state, tables };
      }
      throw new ProjectionError("setup", "`handfast_projection` has a row that cannot be read");
    });
  }

  /** Runs the statements of that name, and returns the rows of the last. */
  async #run(
    db: Connection,
    which: keyof typeof PROJECTION.postgres,
    more: Record<string, string | number> = {},
  ): Promise<unknown[][]> {
    const words: typeof more = { name: this.own.name, version: this.own.version, ...more };
    let rows: unknown[][] = [];
    for (const statement of PROJECTION[dialectOf(db)][which]) {
      const sql = statement.replace(/\{(\w+)\}/g, (_, word: string) => String(words[word]));
      ({ rows } = await execute(db, sql));
    }
    return rows;
  }
}

function table(name: string, version: number): string {
  return `${name}__v${version}`;
}
