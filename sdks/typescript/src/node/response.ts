/** A response of `node:http`: what the application writes to it becomes a `Response`, and back. */

import type { OutgoingHttpHeaders, ServerResponse } from "node:http";
import { PassThrough } from "node:stream";

import { READ_ON_MS } from "../keys/relay.js";

const NO_BODY = [204, 205, 304];

type Methods = Pick<ServerResponse, "write" | "end" | "writeHead" | "flushHeaders">;

/** The way of one response to its caller. */
export class Outgoing {
  readonly #own: Methods;
  /** Whether the application's headers were taken, and whether ours are being sent. */
  #hasHead = false;
  #isSending = false;
  /** The headers from before the capture, once that has begun. */
  #earlierHeaders: OutgoingHttpHeaders | undefined;

  constructor(private readonly response: ServerResponse) {
    this.#own = {
      write: response.write.bind(response),
      end: response.end.bind(response),
      writeHead: response.writeHead.bind(response),
      flushHeaders: response.flushHeaders.bind(response),
    };
  }

  /** Calls `next`, and returns what the application writes, from its first write on. */
  capture(next: () => void): Promise<Response> {
    const [{ response }, body] = [this, new PassThrough()];
    this.#earlierHeaders = response.getHeaders();
    body.on("drain", () => response.emit("drain"));
    // Its reader gets the error.
    body.on("error", () => undefined);
    return new Promise((resolve, reject) => {
      const start = (): void => {
        if (this.#hasHead) return;
        // Later middleware adds its headers there.
        response.writeHead(response.statusCode);
        this.#hasHead = true;
        try {
          resolve(this.#head(body));
        } catch (error) {
          reject(new Error("the response is not valid", { cause: error }));
        }
      };
      const through =
        (method: "write" | "end") =>
        (...args: unknown[]) => {
          start();
          const result: unknown =
            body.writableEnded || Reflect.apply(body[method].bind(body), body, args);
          return method === "end" ? response : result;
        };
      Object.assign(response, {
        write: through("write"),
        end: through("end"),
        flushHeaders: start,
        writeHead: (...args: unknown[]) => this.#writeHead(args),
      });
      // While ours are sent, earlier middleware must see the truth.
      const isSent = (): boolean =>
        Reflect.get(Object.getPrototypeOf(response), "headersSent", response) === true;
      const get = (): boolean => (this.#hasHead && !this.#isSending) || isSent();
      Object.defineProperty(response, "headersSent", { configurable: true, get });
      next();
    });
  }

  /** Sends a response. If its body breaks off, so does the connection. */
  async send(given: Response): Promise<void> {
    const { response } = this;
    const own = <T>(write: () => T): T => {
      this.#isSending = true;
      try {
        return write();
      } finally {
        this.#isSending = false;
      }
    };
    if (this.#earlierHeaders) this.#removeHeaders();
    for (const [name, value] of given.headers) {
      response.setHeader(name, name === "set-cookie" ? given.headers.getSetCookie() : value);
    }
    const flush = setImmediate(() => own(() => response.destroyed || this.#own.flushHeaders()));
    own(() => this.#own.writeHead(given.status, given.statusText || undefined));
    try {
      for await (const chunk of (given.body ?? []) as AsyncIterable<Uint8Array>) {
        clearImmediate(flush);
        if (response.destroyed) return;
        if (!own(() => this.#own.write(chunk))) await drained(response);
      }
      own(() => this.#own.end());
    } catch {
      response.destroy();
    } finally {
      clearImmediate(flush);
    }
  }

  /** Forgets what the application has written, so that an error handler can respond. */
  discard(): void {
    const { response } = this;
    this.#hasHead = false;
    if (!this.#earlierHeaders || response.headersSent) return;
    Object.assign(response, this.#own, { statusCode: 500, statusMessage: undefined });
    this.#removeHeaders();
    for (const [name, value] of Object.entries(this.#earlierHeaders)) {
      if (value !== undefined) response.setHeader(name, value);
    }
  }

  #removeHeaders(): void {
    for (const name of this.response.getHeaderNames()) this.response.removeHeader(name);
  }

  /** Only notes the status and the headers, so that they can still change. */
  #writeHead(args: unknown[]): ServerResponse {
    const { response } = this;
    // A status that comes too late to be sent still shows that a joined handler has failed.
    response.statusCode = args[0] as number;
    if (this.#hasHead) return response;
    if (typeof args[1] === "string") response.statusMessage = args[1];
    const headers = args.find((arg) => typeof arg === "object") as
      OutgoingHttpHeaders | string[] | undefined;
    if (Array.isArray(headers)) {
      for (let at = 0; at < headers.length; at += 2) {
        response.appendHeader(headers[at] ?? "", headers[at + 1] ?? "");
      }
    } else {
      for (const [name, value] of Object.entries(headers ?? {})) {
        if (value !== undefined) response.setHeader(name, value);
      }
    }
    return response;
  }

  #head(body: PassThrough): Response {
    const { response } = this;
    const headers = new Headers();
    for (const [name, values] of Object.entries(response.getHeaders())) {
      for (const value of [values ?? []].flat()) headers.append(name, String(value));
    }
    const head = { status: response.statusCode, statusText: response.statusMessage, headers };
    if (NO_BODY.includes(head.status)) {
      body.resume();
      return new Response(null, head);
    }
    // A pipe stops when its connection closes, and Express closes it after a late error.
    const abandon = (): void => {
      if (body.writableEnded) return;
      const timer = setTimeout(() => body.destroy(new Error("it did not end")), READ_ON_MS).unref();
      body.once("close", () => clearTimeout(timer));
    };
    if (response.destroyed) abandon();
    else response.once("close", abandon);
    const chunks = body[Symbol.asyncIterator]() as AsyncIterator<Uint8Array, undefined>;
    const stream = new ReadableStream<Uint8Array>({
      async pull(controller) {
        const { done, value } = await chunks.next();
        if (done) controller.close();
        else controller.enqueue(value);
      },
      cancel: () => void body.destroy(),
    });
    return new Response(stream, head);
  }
}

/** Waits for room. The application's stream emits `drain` there too, so it looks again. */
function drained(response: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    const look = (): void => {
      if (response.writableNeedDrain && !response.destroyed) return;
      response.off("drain", look).off("close", look);
      resolve();
    };
    response.on("drain", look).on("close", look);
    look();
  });
}
