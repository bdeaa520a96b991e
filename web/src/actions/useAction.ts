/** The state of an action's dialog. */

import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { refreshAll } from "../api";
import { type Action, Changed, type Preview } from "./action";

const TYPING_PAUSE_MS = 300;

/** How far a dry run is. It has ended if it has a `preview` or an `error`. */
export interface Looked<Seen> {
  preview?: Preview<Seen>;
  error?: unknown;
  progress?: ComponentChildren;
}

/** The dry run for these `options`. One for other options is never returned. */
export function usePreview<Seen>(action: Action<Seen>, options: string): Looked<Seen> {
  const [looked, setLooked] = useState<Looked<Seen> & { options?: string }>({});
  const latest = useRef({ action, pause: 0 });
  latest.current.action = action;
  useEffect(() => {
    const control = new AbortController();
    const { signal } = control;
    const set = (next: Looked<Seen>) => signal.aborted || setLooked({ ...next, options });
    const look = () => {
      latest.current.action.preview({ signal, show: (progress) => set({ progress }) }).then(
        (preview) => set({ preview }),
        (error: unknown) => set({ error }),
      );
    };
    const timer = setTimeout(look, latest.current.pause);
    latest.current.pause = TYPING_PAUSE_MS;
    return () => {
      clearTimeout(timer);
      control.abort();
    };
  }, [options]);
  return looked.options === options ? looked : {};
}

export type Run =
  | { phase: "asking"; hasChanged?: boolean }
  | { phase: "running"; progress?: ComponentChildren }
  | { phase: "done"; result: ComponentChildren }
  | { phase: "not done"; error: unknown };

/** Sends the action, once. `round` counts how often the dry run had to be made again. */
export function useRun<Seen>(action: Action<Seen>) {
  const [run, setRun] = useState<Run>({ phase: "asking" });
  const [round, setRound] = useState(0);
  const flight = useRef<AbortController | undefined>(undefined);
  const again = (hasChanged = false) => {
    setRound((before) => before + 1);
    setRun({ phase: "asking", hasChanged });
  };
  const start = async (reason: string, seen: Seen | undefined) => {
    if (flight.current) return;
    const { signal } = (flight.current = new AbortController());
    const show = (progress: ComponentChildren) => setRun({ phase: "running", progress });
    const warn = (event: Event) => event.preventDefault();
    window.addEventListener("beforeunload", warn);
    show(undefined);
    try {
      setRun({ phase: "done", result: await action.run(reason, { signal, show, seen }) });
    } catch (error) {
      if (error instanceof Changed) again(true);
      else setRun({ phase: "not done", error });
    }
    window.removeEventListener("beforeunload", warn);
    flight.current = undefined;
    action.onDone?.();
    refreshAll();
  };
  return { run, round, start, again, stop: () => flight.current?.abort() };
}
