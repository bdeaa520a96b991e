/** Rules for responses as people read them. */
import type { Responses } from "../api";

/** In the order in which the node tries conditions. */
const LISTS = ["in_progress", "retry", "refused", "done"] as const;

/** "refused: 402, 403", for each list that has rules. */
export function ruleLines(responses: Responses = {}): string[] {
  return LISTS.flatMap((list) => {
    const rules = responses[list] ?? [];
    return rules.length > 0 ? [`${list.replace("_", " ")}: ${rules.join(", ")}`] : [];
  });
}
