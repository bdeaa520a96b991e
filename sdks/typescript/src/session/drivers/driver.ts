/** What the SDK needs of a database driver. No driver is imported. */

import type { Dialect } from "../statements.js";

/** The message for work that the database has rolled back by itself. */
export const ROLLED_BACK = "the database rolled back, because an earlier statement failed";
/** What to do instead of ending the transaction. */
export const CURE =
  "Handfast ends this transaction: return to commit, throw to abort, or use a SAVEPOINT";
/** The flag in the server status of MariaDB and MySQL. */
export const SERVER_STATUS_IN_TRANS = 1;

const GUARDED = Symbol("guarded");

/** Any method of a driver. */
export type Method = (...args: unknown[]) => unknown;

/** Sends the application's statement, or `sql` in its place, and returns the driver's result. */
export type Send<T> = (sql?: string) => Promise<T>;

/** One borrower's use of a transaction's connection. */
export interface Loan {
  /** Calls `send` when it is the statement's turn, unless the statement is refused. */
  run<T>(sql: string, send: Send<T>, values?: unknown): Promise<T>;
  /** Ends the loan. Absent if the borrower did not take the connection from a pool. */
  release: (() => void) | undefined;
}

/** A real connection. */
export interface DriverConnection {
  readonly dialect: Dialect;
  /** The driver's own object, whose methods send all statements. */
  readonly real: object;
  /** The same object whenever the pool gives this connection out, if the driver has one. */
  readonly lasting?: object;
  /** Sends a statement of the SDK, and returns its rows. It throws only through its promise. */
  query(sql: string, values?: unknown): Promise<unknown>;
  /** Whether the transaction is still open, after a statement has failed. */
  isInTransaction(): Promise<boolean>;
  /** The guarded connection that `join` returns. It has promises. */
  joined(loan: Loan): object;
  /** The guarded connection in the form that the pool gives out. */
  lent(loan: Loan): object;
  /** Calls `onError` if the connection breaks, until it is returned. */
  watch(onError: (error: Error) => void): void;
  /** Returns the connection to its pool. No transaction may be open. */
  release(): void;
  /** Closes the connection, which rolls back all that is not prepared. */
  close(): Promise<void>;
}

/** Gives the transaction's connection, or `undefined` outside a block that has joined the pool. */
export type Lender = () => Promise<object> | undefined;

/** A pool of any driver. */
export interface DriverPool {
  readonly dialect: Dialect;
  /** The object that all users of the pool take their connections from. */
  readonly core: object;
  /** The pool in its form with promises. */
  readonly promises: object;
  /** Takes a connection. */
  take(): Promise<DriverConnection>;
  /** Makes the pool ask `lender` first. */
  intercept(lender: Lender): void;
}

/** The SQL in the first argument of a driver's method. */
export function sqlOf(statement: unknown): string {
  const { text, sql } = (statement ?? {}) as { text?: unknown; sql?: unknown };
  return [statement, text, sql].find((one) => typeof one === "string") ?? "";
}

/** The parameters in the first two arguments of a driver's method. */
export function valuesOf(statement: unknown, values: unknown): unknown {
  return values ?? (statement as { values?: unknown } | undefined)?.values;
}

/** The connection with these methods replaced, and without those that would give it away. */
export function guarded<C extends object>(real: C, loan: Loan, own: Record<string, Method>): C {
  // Made when they are asked for, because most borrowers only send statements.
  const guards = new Map<string | symbol, Method | undefined>();
  const proxy: C = new Proxy(real, {
    get: (target, name) => {
      if (name === GUARDED) return true;
      const value: unknown = Reflect.get(target, name);
      if (typeof value !== "function" || name === "constructor") return value;
      if (Object.hasOwn(own, name)) return own[name as string];
      if (!guards.has(name)) guards.set(name, guardOf(name, real, proxy, loan));
      return guards.get(name) ?? (value as Method).bind(target);
    },
  });
  return proxy;
}

/** Whether {@link guarded} has made this connection. */
export function isGuarded(connection: object): boolean {
  return Reflect.get(connection, GUARDED) === true;
}

function guardOf(
  name: string | symbol,
  real: object,
  proxy: object,
  loan: Loan,
): Method | undefined {
  const forbidden = (): never => {
    throw new Error(`\`${String(name)}()\` is not allowed here. ${CURE}`);
  };
  const giveBack: Method = (callback) => {
    loan.release?.();
    if (name === "end" && typeof callback === "function") (callback as Method)();
  };
  // Errors reach a borrower through its statements. Its listeners would pile up on the connection.
  const listen: Method = (event, listener) => {
    if (event !== "error") (Reflect.get(real, name) as Method).call(real, event, listener);
    return proxy;
  };
  switch (name) {
    case "reset":
    case "changeUser":
      return forbidden;
    case "release":
    case "end":
    case "close":
      return loan.release ? giveBack : forbidden;
    case "destroy":
      return loan.release && giveBack;
    case Symbol.dispose:
    case Symbol.asyncDispose:
      return () => loan.release?.();
    case "on":
    case "once":
    case "addListener":
      return loan.release && listen;
    default:
      return undefined;
  }
}

/** Replaces a method of one object. `replacement` gets a function that calls the original. */
export function replaceMethod(
  target: object,
  name: string,
  replacement: (original: Method, args: unknown[], self: unknown) => unknown,
): void {
  const own = Object.hasOwn(target, name) ? (Reflect.get(target, name) as Method) : undefined;
  function value(this: unknown, ...args: unknown[]): unknown {
    // An inherited method is looked up now, because tracing libraries replace it too.
    const original = own ?? (Reflect.get(Object.getPrototypeOf(target) as object, name) as Method);
    return replacement(original.bind(this), args, this);
  }
  if (!Reflect.defineProperty(target, name, { value, writable: true, configurable: true })) {
    throw new TypeError(`\`${name}\` cannot be replaced, so writes could escape: do not freeze it`);
  }
}
