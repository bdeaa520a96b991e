/** The words for each command. */

import type { Action } from "./action";
import type { Verb } from "./command";

export const LABELS: Record<Verb, string> = {
  retry: "Retry",
  edit: "Edit",
  rerun: "Rerun",
  resolve: "Resolve",
  commit: "Commit",
  abort: "Abort",
  restart: "Restart",
  erase: "Erase",
};

/** What a command does, for those who have not met it. */
export const MEANINGS: Record<Verb, string> = {
  retry: "Makes the waiting calls now, with fresh attempt counts.",
  edit: "Gives a branch other calls, rules, conditions or times, and tries it again.",
  rerun: "Runs again what a database has lost. What is there after all is not done twice.",
  resolve: "Declares how a branch ended. Look at its participant first.",
  commit: "Commits in place of the caller. This cannot be taken back.",
  abort: "Aborts, and undoes what is done. This cannot be taken back.",
  restart: "Runs an aborted saga again, with its input and labels. At most one try commits.",
  erase:
    "Erases input, outputs, labels and history, also of other tries, unused signals and outbox " +
    "rows. The gid, the outcome and your reason stay, so name no person in it. " +
    "This cannot be taken back.",
};

const RESTART_CAUTIONS: Record<string, string> = {
  not_a_saga: "it is no run of a stored saga",
  subscription: "a subscription or flow began it; use handfast group retry",
  superseded: "it has a later try",
  cancelled: "its caller or an operator cancelled it",
  refused: "it was refused for a business reason",
  signalled: "it took a signal, which the next try will not have",
  no_failed_step: "no step is known to have failed; it may have waited in vain",
  child_twice: "another try of its parent or child already does the same work",
  has_parent: "a step of another run started it; to restart both may do its work twice",
  before_restore: "it is from before a restore, and a lost try of it may have committed",
  announced: "a delivery may have announced its abort",
  step_without_undo: "it may have done a step without a compensation, which would be done again",
  resolved: "an operator declared the result of a compensation",
  restarted_before: "it is a restart itself",
};

/** Why a restart needs thought. A word of a later release is shown as it is. */
export const cautionOf = (word: string): string => RESTART_CAUTIONS[word] ?? word;

export function mannerOf(verb: Verb): Pick<Action, "confirm" | "danger" | "reason"> {
  return {
    confirm: LABELS[verb],
    danger: ["resolve", "commit", "abort", "restart", "erase"].includes(verb),
    reason: verb === "retry" ? "optional" : "required",
  };
}

/** The warnings that there are, a paragraph each; or nothing. */
export function warningsOf(...warnings: (string | undefined | false)[]) {
  const present = warnings.filter((warning) => typeof warning === "string");
  if (present.length === 0) return undefined;
  return present.map((text) => <p key={text}>{text.charAt(0).toUpperCase() + text.slice(1)}</p>);
}
