/**
 * Gets whole responses. Most of the time of `fetch` goes into its streams, so frequent requests can
 * go straight to its dispatcher, with the same connections, proxy and certificates.
 */

const RESPONSE_BYTES_MAX = 8 << 20;
/** Node.js and the package `undici` share it. The number is the version of its interface. */
const DISPATCHER = Symbol.for("undici.globalDispatcher.1");
/** The interface that the global `fetch` uses. Only this one speaks HTTP/2. */
export const FETCH_DISPATCHER = "undici.globalDispatcher.2";
/** A test's replacement of the global `fetch` must see every request. */
const ORIGINAL_FETCH = globalThis.fetch;

/** A response that was read to its end. */
export interface WholeResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
}

/** The parts of a request that the SDK uses. */
export interface PlainRequest {
  method: string;
  headers: Record<string, string>;
  body: string | undefined;
  signal?: AbortSignal | undefined;
}

/** The part of undici's dispatcher that is used. */
interface Dispatcher {
  dispatch(request: object, handler: object): unknown;
  isMockActive?: boolean | undefined;
}

/** Stops one request, in a fraction of the time that an `AbortController` takes to make. */
export class Stopper {
  reason: Error | undefined;
  onStop: ((reason: Error) => void) | undefined;

  stop(reason: Error): void {
    if (this.reason) return;
    this.reason = reason;
    this.onStop?.(reason);
  }

  /** The signal for a request that goes through `fetch`. */
  toSignal(): AbortSignal {
    const controller = new AbortController();
    this.onStop = (reason) => controller.abort(reason);
    return controller.signal;
  }
}

/** The body of one response. */
class Chunks {
  readonly #all: Uint8Array[] = [];
  #bytes = 0;

  add(chunk: Uint8Array): void {
    this.#bytes += chunk.length;
    if (this.#bytes > RESPONSE_BYTES_MAX) throw new Error("the response is longer than 8 MiB");
    this.#all.push(chunk);
  }

  text(): string {
    return Buffer.concat(this.#all).toString();
  }
}

/**
 * The option that keeps the global `fetch` on HTTP/1.1. There, a request that is given up closes its
 * connection. With HTTP/2, all retries would share a dead connection until two pings have failed.
 */
export function withoutHttp2(): { dispatcher?: Dispatcher } {
  const shared = Reflect.get(globalThis, Symbol.for(FETCH_DISPATCHER)) as Dispatcher | undefined;
  if (!shared) return {};
  const dispatch = (request: object, handler: object) =>
    shared.dispatch({ ...request, allowH2: false }, handler);
  return { dispatcher: { dispatch, isMockActive: shared.isMockActive } };
}

/** Reads a response of `fetch`. */
export async function readWhole({ status, headers, body }: Response): Promise<WholeResponse> {
  const chunks = new Chunks();
  for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) chunks.add(chunk);
  return { status, headers, text: chunks.text() };
}

/** As the global `fetch`, with its errors. Returns `undefined` where that has no dispatcher. */
export function dispatch(
  url: string,
  { method, headers, body }: PlainRequest,
  stopper: Stopper,
): Promise<WholeResponse> | undefined {
  const dispatcher = Reflect.get(globalThis, DISPATCHER) as Dispatcher | undefined;
  if (!dispatcher || globalThis.fetch !== ORIGINAL_FETCH) return undefined;
  const { origin, pathname, search } = new URL(url);
  const request = { origin, path: pathname + search, method, body, headers };
  return new Promise((resolve, reject) => {
    const chunks = new Chunks();
    let head: { status: number; fields: Buffer[] } = { status: 0, fields: [] };
    let cancel: ((reason: unknown) => void) | undefined;
    const fail = (cause: unknown) => reject(new TypeError("the request has failed", { cause }));
    stopper.onStop = (reason) => (fail(reason), cancel?.(reason));
    dispatcher.dispatch(request, {
      onConnect(abort: (reason: unknown) => void) {
        cancel = abort;
        if (stopper.reason) abort(stopper.reason);
      },
      onHeaders(status: number, fields: Buffer[]) {
        head = { status, fields };
        return true;
      },
      onData(chunk: Buffer) {
        try {
          chunks.add(chunk);
        } catch (error) {
          cancel?.(error);
        }
        return true;
      },
      onComplete: () => resolve(new DispatchedResponse(head.status, head.fields, chunks.text())),
      onError: fail,
    });
  });
}

/** `fields` has each name, and then its value. Only the headers of a refusal are ever read. */
class DispatchedResponse implements WholeResponse {
  constructor(
    readonly status: number,
    private readonly fields: Buffer[],
    readonly text: string,
  ) {}

  get headers(): Headers {
    const texts = this.fields.map((field) => field.toString("latin1"));
    return new Headers(texts.flatMap((name, at) => (at % 2 ? [] : [[name, texts[at + 1] ?? ""]])));
  }
}
