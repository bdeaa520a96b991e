/**
 * Sees the requests of `fetch` that have had no response. Otherwise a `Handfast-Joined: none` could
 * count for a lost repeat of its request, or, if it names no call, for another call.
 * It also sees the redirects of `fetch`, and of all clients on `node:http`.
 */

import { subscribe } from "node:diagnostics_channel";
import type { ClientRequest, IncomingMessage } from "node:http";

import { JOIN, JOINED, headerOf } from "./headers.js";

/** What `fetch` has done with the headers of one call. `node:http` notes only redirects. */
export interface FetchProgress {
  isSent: boolean;
  hasJoined: boolean;
  /** After a 301, 302 or 303, a GET takes the place of a POST, and does not do its work. */
  hasBecomeGet: boolean;
  /** The method of the last request, if its response was such a redirect. */
  redirectedMethod?: unknown;
}

/** The headers of a request are one text or a list, depending on the version of undici. */
interface Exchange {
  request: { headers: unknown; method?: unknown };
  response?: { headers: unknown; statusCode?: number };
}

const REDIRECTS_TO_GET = [301, 302, 303];
const JOIN_VALUE = new RegExp(String.raw`(?:^|[\n,])${JOIN}[:,] ?([\w.:/-]+)`, "i");

const watched = new Map<string, FetchProgress>();
let isSubscribed = false;

/** HTTP/1.1 gives a list in which names and values alternate, and HTTP/2 an object. */
function hasJoinedHeader(headers: unknown): boolean {
  if (!Array.isArray(headers)) return Boolean(headerOf(Object(headers) as object, JOINED));
  return headers.some((one, at) => at % 2 === 0 && String(one).toLowerCase() === JOINED);
}

function note(message: unknown): void {
  if (watched.size === 0) return;
  const { request, response } = message as Exchange;
  const progress = watched.get(JOIN_VALUE.exec(String(request.headers))?.[1] ?? "");
  if (progress && response) {
    progress.hasJoined ||= hasJoinedHeader(response.headers);
    const isRedirect = REDIRECTS_TO_GET.includes(response.statusCode ?? 0);
    progress.redirectedMethod = isRedirect ? request.method : undefined;
  } else if (progress) {
    [progress.isSent, progress.hasJoined] = [true, false];
    progress.hasBecomeGet ||= (progress.redirectedMethod ?? request.method) !== request.method;
  }
}

function noteHttpResponse(message: unknown): void {
  if (watched.size === 0) return;
  const { request, response } = message as { request: ClientRequest; response: IncomingMessage };
  const progress = watched.get(String(request.getHeader(JOIN)));
  if (!progress) return;
  progress.hasBecomeGet ||= (progress.redirectedMethod ?? request.method) !== request.method;
  const isRedirect = REDIRECTS_TO_GET.includes(response.statusCode ?? 0);
  progress.redirectedMethod = isRedirect ? request.method : undefined;
}

/** Follows the requests with this value of `Handfast-Join`, until {@link forgetFetches}. */
export function watchFetches(join: string): FetchProgress {
  if (!isSubscribed) {
    for (const event of ["create", "headers"]) subscribe(`undici:request:${event}`, note);
    subscribe("http.client.response.finish", noteHttpResponse);
    isSubscribed = true;
  }
  const progress = { isSent: false, hasJoined: false, hasBecomeGet: false };
  watched.set(join, progress);
  return progress;
}

/** Ends {@link watchFetches}. */
export function forgetFetches(join: string): void {
  watched.delete(join);
}
