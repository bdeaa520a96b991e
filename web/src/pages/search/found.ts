import type { Found } from "../../api";
import { href } from "../../router";
import type { IconName } from "../../ui";

/** How a search result is shown. A kind of a later release has no address. */
export function describe({ kind, name, scope }: Found): { icon: IconName; address?: string } {
  switch (kind) {
    case "transaction":
      return { icon: "exchange", address: href("transactions", name) };
    case "saga":
      return { icon: "steps", address: href("sagas", name) };
    case "lock":
      return { icon: "lock", address: href("locks", undefined, { name }) };
    case "key":
      return { icon: "key", address: href("keys", undefined, { scope, key: name }) };
    case "stream":
      return { icon: "layers", address: href("streams", name) };
    case "group":
      return { icon: "fork", address: href("groups", name) };
    case "resource":
      return { icon: "table", address: href("transactions", undefined, { resource: name }) };
    default:
      return { icon: "ring" };
  }
}
