/**
 * Sees the requests of `fetch` that have had no response. Otherwise a `Handfast-Joined: none` could
 * count for a lost repeat of its request, or, if it names no call, for another call.
 */

import { subscribe } from "node:diagnostics_channel";

import { JOIN, JOINED } from "./headers.js";

/** What `fetch` has done with the headers of one call. Other clients leave both false. */
export interface FetchProgress {
  isSent: boolean;
  hasJoined: boolean;
}

/** The headers of a request are one text or a list, depending on the version of undici. */
interface Exchange {
  request: { headers: unknown };
  response?: { headers: unknown };
}

const JOIN_VALUE = new RegExp(String.raw`(?:^|[\n,])${JOIN}[:,] ?([\w.:/-]+)`, "i");

const watched = new Map<string, FetchProgress>();
let isSubscribed = false;

function note(message: unknown): void {
  if (watched.size === 0) return;
  const { request, response } = message as Exchange;
  const progress = watched.get(JOIN_VALUE.exec(String(request.headers))?.[1] ?? "");
  const headers = response?.headers;
  // An unknown form must not make a call look unanswered.
  if (progress && response) {
    progress.hasJoined ||=
      !Array.isArray(headers) || headers.some((one) => String(one).toLowerCase() === JOINED);
  } else if (progress) {
    [progress.isSent, progress.hasJoined] = [true, false];
  }
}

/** Follows the requests with this value of `Handfast-Join`, until {@link forgetFetches}. */
export function watchFetches(join: string): FetchProgress {
  if (!isSubscribed) {
    for (const event of ["create", "headers"]) subscribe(`undici:request:${event}`, note);
    isSubscribed = true;
  }
  const progress = { isSent: false, hasJoined: false };
  watched.set(join, progress);
  return progress;
}

/** Ends {@link watchFetches}. */
export function forgetFetches(join: string): void {
  watched.delete(join);
}
