/** What an action consists of: a preview, a reason, and the request. */

import type { ComponentChildren } from "preact";

import { ApiError } from "../api";
import type { Word } from "./shell";

/** What the action would do now. */
export interface Preview<Seen = unknown> {
  body: ComponentChildren;
  warning?: ComponentChildren;
  /** The action cannot be confirmed. A text says why. */
  blocked?: boolean | string | undefined;
  /** Replaces the action's text on its button. */
  confirm?: string;
  /** Why no command would do the same. It is shown in the command's place. */
  noCommand?: string | undefined;
  /** Given to `run`, so that it can keep to what was shown. */
  seen?: Seen;
}

/** Given to work that may take long. */
export interface Work {
  /** Aborted when the operator stops the work, or no longer waits for the preview. */
  signal: AbortSignal;
  /** Shows how far the work is. */
  show: (progress: ComponentChildren) => void;
}

/** Something that an operator can do. */
export interface Action<Seen = unknown> {
  title: string;
  /** The text of the button. */
  confirm: string;
  danger?: boolean;
  /** By default it is required. */
  reason?: "required" | "optional" | "none";
  /** Whether `run` obeys its signal. */
  canStop?: boolean;
  /** Changes nothing. */
  preview: (work: Work) => Promise<Preview<Seen>>;
  /** Returns what was done. A text is shown as a success. */
  run: (reason: string, work: Work & { seen: Seen | undefined }) => Promise<ComponentChildren>;
  /** The arguments of `handfast` that do the same. */
  command?: (reason: string) => Word[];
  /** Where the command differs from the action. */
  commandNote?: string;
  /** Called after `run`, however it has ended. */
  onDone?: (() => void) | undefined;
}

/** The steps of an action whose form is not complete. `need` says what is missing. */
export function waitingFor<Seen>(need: string): Pick<Action<Seen>, "preview" | "run"> {
  return {
    preview: () => Promise.resolve({ body: null, blocked: need }),
    run: () => Promise.resolve(null),
  };
}

/** The action was not sent, because it would no longer do what its preview said. */
export class Changed extends Error {}

/** The node has taken the action, but does not know its outcome yet. */
export class NotKnownYet extends Error {}

/** Whether the node itself said no. With 503 it says that it has not begun. */
export function isRefusal(error: unknown): error is ApiError {
  return error instanceof ApiError && (error.refused || (error.status === 503 && !!error.problem));
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Reads again just before an action. Whatever goes wrong here, the action has not been sent. */
export async function checkUnchanged(isSame: () => Promise<boolean>): Promise<void> {
  if (!(await isSame().catch(() => false))) throw new Changed();
}
