/**
 * A response of `fetch` does not show its request, and `Handfast-Joined: none` names no call. So two
 * responses to one call could count for another, unless the SDK sees that the other one has none.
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
    progress.isSent = true;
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
