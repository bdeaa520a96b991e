/** A request of `node:http`, whose body is read and then left for the application's parser. */

import type { IncomingMessage } from "node:http";
import { types } from "node:util";

import { UsageError } from "../errors.js";
import { BadBody, type Incoming } from "../handlers/incoming.js";

const bodies = new WeakMap<IncomingMessage, Uint8Array>();

/** For a parser that runs before Handfast's handlers: `express.json({ verify: keepBody })`. */
export function keepBody(request: IncomingMessage, _response: unknown, body: Uint8Array): void {
  bodies.set(request, body);
}

/** The path with its query, as it was received. Below a mounted router, `url` lacks the prefix. */
export function pathOf(request: IncomingMessage): string {
  return (request as { originalUrl?: string }).originalUrl ?? request.url ?? "/";
}

/** The request as handlers and middleware see it. */
export function incoming<R extends IncomingMessage>(request: R): Incoming<R> {
  const headers = new Headers();
  // Not `rawHeaders`: earlier middleware may have set the header that names the caller.
  for (const [name, value] of Object.entries(request.headers)) {
    if (!name.startsWith(":") && value !== undefined) headers.set(name, [value].flat().join(", "));
  }
  return {
    request,
    method: request.method ?? "",
    path: pathOf(request),
    headers,
    read: (bytesMax) => read(request, bytesMax),
    isGone: () => !request.socket.readable,
  };
}

async function read(request: IncomingMessage, bytesMax: number): Promise<Uint8Array> {
  const { body, rawBody } = request as { body?: unknown; rawBody?: unknown };
  const isConsumed = request.readableDidRead || request.readableEnded;
  const length = Number(request.headers["content-length"] ?? 0);
  const kept = [bodies.get(request), body, isConsumed && rawBody].find((one) =>
    types.isUint8Array(one),
  );
  if ((kept?.length ?? length) > bytesMax) throw new BadBody("body_too_long");
  if (kept) return kept;
  if (length === 0 && !request.headers["transfer-encoding"]) return new Uint8Array();
  if (isConsumed) {
    throw new UsageError(
      "a parser has consumed the body: add Handfast's handlers before it, or use " +
        "express.json({ verify: keepBody }), or in NestJS the option `rawBody: true`",
    );
  }
  const bytes = await peek(request, bytesMax);
  bodies.set(request, bytes);
  return bytes;
}

/** Reads the body, and puts it back before the stream has emitted its end. */
function peek(request: IncomingMessage, bytesMax: number): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let bytes = 0;
    const stop = (): unknown => request.off("readable", take).off("close", broken);
    const broken = (): void => {
      stop();
      reject(new BadBody("body_broken"));
    };
    const take = (): void => {
      if (request.readableLength > 0) {
        const chunk = request.read(request.readableLength) as Buffer;
        chunks.push(chunk);
        bytes += chunk.length;
      }
      if (bytes > bytesMax) {
        stop();
        request.resume();
        reject(new BadBody("body_too_long"));
      } else if (request.complete) {
        stop();
        const body = Buffer.concat(chunks);
        if (bytes > 0) request.unshift(body);
        resolve(body);
      }
    };
    if (request.destroyed) broken();
    else if (request.complete) take();
    else request.on("readable", take).on("close", broken);
  });
}
