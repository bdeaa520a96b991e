/** Suspends and resumes the calls of a saga, of one of its steps, or at a resource. */

import { get, post, stringifyJson, type Suspension, useCan } from "../api";
import { useScope } from "../api/login";
import { Button, Notice, Time } from "../ui";
import { type Action, checkUnchanged } from "./action";
import { openAction } from "./open";
import { words } from "./shell";

/** A saga, a saga with one of its steps, or a resource. */
export type SuspensionTarget = Pick<Suspension, "saga" | "step" | "resource">;

const ADDRESS = "v1/suspensions";

/** "step charge of saga order". No two targets have the same name. */
export function targetName({ saga, step, resource }: SuspensionTarget): string {
  if (saga === undefined) return `resource ${resource}`;
  return step === undefined ? `saga ${saga}` : `step ${step} of saga ${saga}`;
}

/** The suspension of exactly this target. That of a saga does not count for its steps. */
export function findSuspension(all: Suspension[], target: SuspensionTarget) {
  return all.find((one) => targetName(one) === targetName(target));
}

/** Resuming a saga also ends the suspensions of its single steps. */
function endedByResuming(all: Suspension[], { saga, step, resource }: SuspensionTarget) {
  return all.filter(
    (one) =>
      one.saga === saga && one.resource === resource && (step === undefined || one.step === step),
  );
}

function command(verb: string, { saga, step, resource }: SuspensionTarget, reason: string) {
  const noun = saga === undefined ? "resource" : "saga";
  return words(`${noun} ${verb}`, [saga ?? resource], { step, reason });
}

function suspendAction(target: SuspensionTarget): Action {
  const name = targetName(target);
  return {
    title: `Suspend the ${name}`,
    confirm: "Suspend",
    danger: true,
    command: (reason) => command("suspend", target, reason),
    async preview() {
      const existing = findSuspension(await get<Suspension[]>(ADDRESS), target);
      const body = (
        <>
          <p>
            The calls of the {name} wait until an operator resumes it, and use no attempts. Calls
            that are under way end as usual. Runs can still be started and cancelled.
          </p>
          <p>
            {target.saga === undefined
              ? "Undos wait too. Branches that prepare, reservations, commits and rollbacks go on."
              : "This applies to all versions of the saga. Undos, reservations and branches that prepare go on."}
          </p>
        </>
      );
      const warning = existing
        ? "It is already suspended. Only the reason changes."
        : "Deadlines run on, so a run that waits too long times out.";
      return { body, warning };
    },
    async run(reason) {
      await post(ADDRESS, { ...target, reason });
      return `The ${name} is suspended.`;
    },
  };
}

function resumeAction(target: SuspensionTarget): Action<Suspension[]> {
  const name = targetName(target);
  return {
    title: `Resume the ${name}`,
    confirm: "Resume",
    reason: "optional",
    command: (reason) => command("resume", target, reason),
    async preview() {
      const all = await get<Suspension[]>(ADDRESS);
      const ending = endedByResuming(all, target);
      if (ending.length === 0) return { body: null, blocked: "This suspension has already ended." };
      const body = (
        <>
          {ending.map((one) => (
            <p key={targetName(one)}>
              The suspension of the {targetName(one)} ends. It began <Time ms={one.since_ms} />
              {one.reason ? `: ${one.reason}` : "."}
            </p>
          ))}
          <p>The waiting calls are made, unless a limit or another suspension holds them back.</p>
        </>
      );
      const warning =
        target.step !== undefined &&
        findSuspension(all, { saga: target.saga }) &&
        "The whole saga is suspended too, so the calls of this step still wait.";
      return { body, warning, seen: ending };
    },
    async run(reason, { seen }) {
      // Another operator may have suspended a further step since the dry run.
      await checkUnchanged(async () => {
        const ending = endedByResuming(await get<Suspension[]>(ADDRESS), target);
        return stringifyJson(ending) === stringifyJson(seen);
      });
      const ended = await post<Suspension[]>(`${ADDRESS}:resume`, { ...target, reason });
      if (ended.length === 0) return <Notice>This suspension had already ended.</Notice>;
      return `The suspension of the ${name} has ended.`;
    },
  };
}

/** Whether the viewer may suspend and resume: the role `operate`, and no scope. */
export function useCanSuspend(): boolean {
  const scope = useScope();
  return useCan("operate") && !scope;
}

/** Resume if the target is among `suspensions`, and otherwise Suspend. */
export function SuspensionButton(props: {
  target: SuspensionTarget;
  suspensions: Suspension[];
  small?: boolean;
}) {
  if (!useCanSuspend()) return null;
  // The node refuses a request with the other fields of a `Suspension`.
  const { saga, step, resource } = props.target;
  const target = { saga, step, resource };
  const isSuspended = findSuspension(props.suspensions, target) !== undefined;
  const label = isSuspended ? "Resume" : "Suspend";
  return (
    <Button
      small={props.small ?? true}
      aria-label={`${label} ${targetName(target)}`}
      onClick={() =>
        isSuspended ? openAction(resumeAction(target)) : openAction(suspendAction(target))
      }
    >
      {label}
    </Button>
  );
}
