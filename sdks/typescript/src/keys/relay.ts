/** Gives a response to its caller, and stores it before the caller has all of it. */

import { setImmediate as turn } from "node:timers/promises";

import type { KeyEnd } from "../wire.js";
import { refuse } from "./refusal.js";
import type { Rule } from "./rule.js";
import type { Run } from "./run.js";
import { toStore } from "./stored.js";

/** How long a body is read on after its caller has gone. A stream of events would never end. */
export const READ_ON_MS = 300_000;

const SUPERSEDED =
  "The request has run, but its lease was over or an operator released its key. So its answer is " +
  "not stored, and it may run again.";

type Reader = ReadableStreamDefaultReader<Uint8Array>;

/** The beginning of a body. */
interface Start {
  chunks: Uint8Array[];
  /** The read that follows, unless the body has ended. */
  next?: ReturnType<Reader["read"]>;
}

/** Ends the run with a response. Throws, without ending it, if the body breaks off at once. */
export async function relay(rule: Rule, run: Run, end: KeyEnd, given: Response): Promise<Response> {
  const { status, statusText } = given;
  const head = { status, statusText, headers: new Headers(given.headers) };
  const length = Number(given.headers.get("content-length") ?? NaN);
  const reader: Reader | undefined = given.body?.getReader();
  const { chunks, next } = reader ? await begin(reader, length, rule) : { chunks: [] };
  const keep = (body?: Buffer): ReturnType<Run["finish"]> =>
    run.finish(end, toStore(rule, given, body));
  if (reader && next) {
    if (length > rule.responseBytesMax || size(chunks) > rule.responseBytesMax) {
      head.headers.set("idempotency-stored", "false");
    }
    const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>();
    const writer = writable.getWriter();
    void (async () => {
      let last: Uint8Array | undefined;
      try {
        const poured = await pour(reader, { chunks, next }, writer, length, rule);
        last = poured.last;
        if ((await keep(poured.kept)) === "superseded") return await writer.abort(SUPERSEDED);
      } catch (error) {
        await run.finish("unknown");
        return writer.abort(error);
      }
      if (last) await writer.write(last);
      await writer.close();
    })().catch(() => undefined); // The caller has gone.
    return new Response(readable, head);
  }
  const body = Buffer.concat(chunks);
  const result = await keep(body);
  if (result === "superseded") return refuse(rule, "key_running", SUPERSEDED);
  // The response is true. An error would make the caller repeat the request.
  if (result === "lost") head.headers.set("idempotency-stored", "false");
  return new Response(body.length > 0 ? body : null, head);
}

function size(chunks: Uint8Array[]): number {
  return chunks.reduce((sum, chunk) => sum + chunk.length, 0);
}

/** Reads a body that is known to fit, and of any other what is there already. */
async function begin(reader: Reader, length: number, rule: Rule): Promise<Start> {
  const chunks: Uint8Array[] = [];
  const later = length <= rule.responseBytesMax ? undefined : turn();
  for (let bytes = 0; ;) {
    const next = reader.read();
    // Whoever gets `next` sees its error.
    next.catch(() => undefined);
    if (bytes > rule.responseBytesMax) return { chunks, next };
    const read = await (later ? Promise.race([next, later]) : next);
    if (!read) return { chunks, next };
    if (read.done) return { chunks };
    chunks.push(read.value);
    bytes += read.value.length;
  }
}

/** Sends a body on. Returns it if it fits, and the last chunk if the length is known. */
async function pour(
  reader: Reader,
  start: Required<Start>,
  writer: WritableStreamDefaultWriter<Uint8Array>,
  length: number,
  rule: Rule,
): Promise<{ kept?: Buffer; last?: Uint8Array }> {
  let [kept, bytes, isOver] = [[] as Uint8Array[] | undefined, 0, false];
  let [last, timer]: [Uint8Array | undefined, NodeJS.Timeout | undefined] = [undefined, undefined];
  let abandoned: Error | undefined;
  writer.closed.catch(() => {
    if (isOver) return;
    timer = setTimeout(() => {
      abandoned = new Error("the caller has gone, and the response did not end");
      reader.cancel(abandoned).catch(() => undefined);
    }, READ_ON_MS).unref();
  });
  const send = async (chunk: Uint8Array): Promise<void> => {
    if (chunk.length === 0) return;
    bytes += chunk.length;
    if (bytes > rule.responseBytesMax) kept = undefined;
    kept?.push(chunk);
    if (bytes >= length) {
      last ??= chunk;
      return;
    }
    const written = writer.write(chunk).catch(() => undefined);
    // What is kept anyway does not wait: a connection that hangs must not delay the run's end.
    if (!kept) await written;
  };
  try {
    for (const chunk of start.chunks) await send(chunk);
    for (let read = await start.next; !read.done; read = await reader.read())
      await send(read.value);
  } finally {
    isOver = true;
    clearTimeout(timer);
  }
  if (abandoned) throw abandoned;
  return { kept: kept && Buffer.concat(kept), last };
}
