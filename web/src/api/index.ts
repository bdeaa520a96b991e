export { ApiError, get, path, post, postBecause, type Query, request, withQuery } from "./client";
export { Decimal, parseExact, parseJson, stringifyJson } from "./json";
export { type Live, refreshAll, useLive } from "./live";
export { type Role, useCan, useRole } from "./login";
export { BROKERS, destinationOf, publishesTo } from "./messages";
export { nodeNow } from "./time";
export type * from "./types";
