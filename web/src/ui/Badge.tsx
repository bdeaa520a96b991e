import type { ComponentChildren } from "preact";
import { Icon, type IconName } from "./Icon";

/** The meaning of a colour. `voted`, `decided` and `ok` are the three stages of a commit. */
export type Tone = "neutral" | "info" | "voted" | "decided" | "ok" | "warn" | "danger";

const SHAPES: Record<Tone, IconName> = {
  neutral: "dash",
  info: "clock",
  voted: "diamond",
  decided: "arrow",
  ok: "check",
  warn: "question",
  danger: "warning",
};

/** A word with a shape and a colour. Without `tone` and `icon` it is a plain tag. */
export function Badge(props: {
  tone?: Tone;
  icon?: IconName;
  title?: string;
  children: ComponentChildren;
}) {
  const icon = props.icon ?? (props.tone && SHAPES[props.tone]);
  return (
    <span class={`badge tone-${props.tone ?? "neutral"}`} title={props.title}>
      {icon && <Icon name={icon} />}
      {props.children}
    </span>
  );
}

/** How a state is shown. */
export interface Look {
  word: string;
  tone: Tone;
  icon: IconName;
  meaning?: string;
}

const LOOKS = new Map<string, [string, Tone, IconName, string?]>([
  ["preparing", ["Preparing", "info", "clock", "It waits for votes. Nothing is decided."]],
  ["running", ["Running", "info", "clock"]],
  ["queued", ["Queued", "info", "ring", "It has not begun, and waits its turn."]],
  ["held", ["Held", "voted", "pause", "All voted yes. Nothing is decided."]],
  ["deciding", ["Deciding", "info", "half", "The outcome is not known yet."]],
  ["committing", ["Committing", "decided", "arrow", "Decided to commit. Not applied everywhere."]],
  ["aborting", ["Aborting", "decided", "undo", "Decided to abort. Not undone everywhere."]],
  ["committed", ["Committed", "ok", "check", "Applied everywhere."]],
  ["aborted", ["Aborted", "neutral", "cross", "Aborted everywhere."]],
  ["mixed", ["Mixed", "danger", "warning", "A branch ended against the decision."]],
  ["waiting", ["Waiting", "neutral", "ring", "Its turn has not come."]],
  ["working", ["Working", "info", "clock", "There is no vote or answer yet."]],
  ["done", ["Done", "ok", "check"]],
  ["undone", ["Undone", "neutral", "undo"]],
  ["skipped", ["Skipped", "neutral", "dash"]],
  ["not-done", ["Not done", "neutral", "cross", "It is not done, and never will be."]],
  ["prepared", ["Voted yes", "voted", "diamond", "It is prepared. Nothing is applied."]],
  ["read-only", ["Read only", "neutral", "check", "It wrote nothing, and has ended."]],
  ["refused", ["Refused", "neutral", "cross", "It voted no, or its service refused."]],
  ["in-doubt", ["In doubt", "warn", "question", "It is not known to have ended."]],
  ["stuck", ["Stuck", "danger", "warning", "An operator must look."]],
  ["finished", ["Finished", "ok", "check", "It ended as decided."]],
  ["heuristic", ["Against the decision", "danger", "warning", "Somebody else ended it."]],
  ["resolved", ["Resolved", "neutral", "person", "An operator declared how it ended."]],
  ["unknown", ["Unknown", "warn", "question"]],
  ["failed", ["Failed", "danger", "cross"]],
  ["retry", ["May be retried", "neutral", "undo"]],
  ["parked", ["Parked", "danger", "pause"]],
  ["completed", ["Completed", "ok", "check", "It has its last event."]],
  ["compensated", ["Compensated", "neutral", "undo", "It has ended by being taken back."]],
  ["overdue", ["Overdue", "danger", "warning", "An event has not come in time."]],
  ["looping", ["Looping", "danger", "loop", "Its events cause each other again and again."]],
  ["suspended", ["Suspended", "warn", "pause", "Its calls wait until an operator resumes it."]],
  ["draining", ["Draining", "ok", "check", "The node takes its rows."]],
  ["blocked", ["Blocked", "danger", "warning", "Some of its rows cannot be taken."]],
  ["up", ["Up", "ok", "check"]],
  ["down", ["Down", "danger", "cross"]],
  ["owner", ["Owner", "ok", "check"]],
  ["standby", ["Standby", "neutral", "pause"]],
  ["dead", ["Dead", "danger", "cross"]],
]);

/** The look of a state of a transaction, branch, key, run of a flow, resource or node. */
export function lookOf(state: string): Look {
  const [word, tone, icon, meaning] = LOOKS.get(state) ?? [state, "neutral", "ring"];
  return { word, tone, icon, meaning };
}

/** The state to show for a transaction. The API reports a queued run as `running`. */
export function shownState({ state, queued }: { state: string; queued?: object }): string {
  return queued ? "queued" : state;
}

/** A state of the API as shape and word. `label` replaces the word. */
export function StateBadge({ state, label }: { state: string; label?: string }) {
  const { word, tone, icon, meaning } = lookOf(state);
  return (
    <Badge tone={tone} icon={icon} title={meaning}>
      {label ?? word}
    </Badge>
  );
}
