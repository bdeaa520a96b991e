/** The addresses of flows and their runs. */
import { href } from "../../router";

/** `#/flows/NAME/CORRELATIONID`. */
export function runHref(flow: string, correlationid: string): string {
  return `${href("flows", flow)}/${encodeURIComponent(correlationid)}`;
}

/** The runs of a flow that are in one state. */
export function runsHref(flow: string, state: string): string {
  return href("flows", flow, { state });
}

/** The flow and the correlation id in a route's name. Only the second can have a slash. */
export function partsOf(name: string): [string, string] {
  const [flow = "", ...rest] = name.split("/");
  return [flow, rest.join("/")];
}
