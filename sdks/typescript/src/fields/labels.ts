/** The labels by which a transaction is found. */

import { refuseEmptying } from "../json.js";
import { Template } from "./template.js";

/** The field of a request. Empty labels must give the same request as none. */
export function labelsOrNone<Labels extends object>(
  labels: Labels | null | undefined,
): Labels | undefined {
  if (!labels) return undefined;
  refuseEmptying(labels, "labels");
  return Object.keys(labels).length > 0 ? labels : undefined;
}

/** The labels of a start or a block, which the node takes as they are. */
export function literalLabels<Labels extends object>(
  labels: Labels | null | undefined,
): Labels | undefined {
  for (const [name, text] of Object.entries(labels ?? {})) {
    if (!(text instanceof Template)) continue;
    const cure = "give a plain string, or declare the label in the saga";
    throw new TypeError(
      `the label \`${name}\` is a template, which a start does not fill: ${cure}`,
    );
  }
  return labelsOrNone(labels);
}
