/** Addresses. They are in the hash, so the console works under any path prefix. */
import { type Query, withQuery } from "./api/client";
import { createStore, useStore } from "./api/store";

/** `#/transactions/t-1?tab=x` has the section `transactions` and the name `t-1`. */
export interface Route {
  section: string;
  name?: string;
  query: Record<string, string | undefined>;
  /** Each `NAME=TEXT` of `label`, the only parameter that can be repeated. */
  labels: string[];
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function read(): Route {
  const [, section = "", name, query] =
    /^#?\/?([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/.exec(location.hash) ?? [];
  const parameters = new URLSearchParams(query);
  return {
    section,
    name: name ? decode(name) : undefined,
    query: Object.fromEntries(parameters),
    labels: [...new Set(parameters.getAll("label"))].filter(Boolean),
  };
}

const route = createStore(read());
window.addEventListener("hashchange", () => route.set(read()));

/** The address of a section, or of one thing in it. */
export function href(section: string, name?: string, query?: Query): string {
  return withQuery(`#/${section}${name ? `/${encodeURIComponent(name)}` : ""}`, query);
}

/** Goes to an address from `href`. */
export function navigate(address: string, { replace = false } = {}): void {
  if (replace) history.replaceState(null, "", address);
  else history.pushState(null, "", address);
  route.set(read());
}

/** Changes parameters of the present address. An empty value removes one. */
export function setQuery(changes: Query, { replace = true } = {}): void {
  const { section, name, query, labels } = route.get();
  navigate(href(section, name, { ...query, label: labels, ...changes }), { replace });
}

/** The present address. */
export function useRoute(): Route {
  return useStore(route);
}
