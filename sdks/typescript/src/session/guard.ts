/** Keeps the application from ending a transaction that the SDK has begun. */

const COMMENTS = /^(?:[\s;]|--[^\n]*(?:\n|$)|#[^\n]*(?:\n|$)|\/\*[^]*?\*\/)*/;
const BEGINS = /^(?:begin(?!\s+not\s+atomic)|start\s+transaction|xa)\b/i;
const ENDS = /^(?:commit|end|abort|prepare\s+transaction|rollback(?!(?:\s+\w+)?\s+to\b))\b/i;
const CURE = "Handfast ends this transaction: return to commit, throw to abort, or use a SAVEPOINT";

/** The methods of both drivers that take SQL. */
const STATEMENTS = ["query", "execute", "prepare"];
/** The methods that end a transaction or give the connection away. */
const FORBIDDEN = "beginTransaction commit rollback release end reset changeUser".split(" ");

type Method = (...args: unknown[]) => unknown;

/** A driver's connection as the application sees it. It catches mistakes, not attacks. */
export class Guard<Client extends object> {
  readonly client: Client;
  #refusal: Error | undefined;

  /** @param run Sends a statement of the application. */
  constructor(client: Client, run = (statement: () => unknown): unknown => statement()) {
    const send = (method: Method, args: unknown[]): unknown => {
      const refusal = this.#refusal ?? refusalOf(args[0]);
      const callback = args.at(-1);
      if (refusal && typeof callback === "function") return (callback as Method)(refusal);
      if (refusal) return Promise.reject(refusal);
      return run(() => method.apply(client, args));
    };
    this.client = new Proxy(client, {
      get: (target, name) => {
        const value: unknown = Reflect.get(target, name);
        if (typeof value !== "function" || name === "constructor") return value;
        // `await using` must not return the connection to its pool.
        if (name === Symbol.asyncDispose || name === Symbol.dispose) return () => undefined;
        if (STATEMENTS.includes(name as string)) {
          return (...args: unknown[]) => send(value as Method, args);
        }
        if (!FORBIDDEN.includes(name as string)) return (value as Method).bind(target);
        return () => {
          throw new Error(`\`${String(name)}()\` is not allowed here. ${CURE}`);
        };
      },
    });
  }

  /** Refuses all further statements: they would run outside the transaction, or in another's. */
  seal(refusal?: Error): void {
    this.#refusal ??=
      refusal ?? new Error("the transaction has ended: await every statement inside its block");
  }
}

function refusalOf(statement: unknown): Error | undefined {
  const { text, sql } = (statement ?? {}) as { text?: unknown; sql?: unknown };
  const source = [statement, text, sql].find((one) => typeof one === "string") ?? "";
  const start = source.replace(COMMENTS, "");
  const [words] = BEGINS.exec(start) ?? ENDS.exec(start) ?? [];
  return words ? new Error(`\`${words}\` is not allowed here. ${CURE}`) : undefined;
}
