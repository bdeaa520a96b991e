/** Starts a run at most once: every attempt has the same gid, and the same content. */
import { useRef, useState } from "preact/hooks";
import { type ApiError, path, post, type SagaDefinition } from "../../api";
import { useScope } from "../../api/login";
import { setQuery, useRoute } from "../../router";

/**
 * `kept`: the gid is from the address, so it was sent before the page was loaded. `unknown`: an
 * attempt got no clear answer, so the run may have begun.
 */
export type Attempt =
  | { stage: "new" | "kept" | "sending" | "started"; error?: undefined }
  | { stage: "refused" | "unknown"; error: ApiError };

/** The state of starting one run. */
export interface Starter {
  gid: string;
  /** Such as `10m`, or empty. */
  delay: string;
  attempt: Attempt;
  /** Whether gid, delay and input must stay as they were sent. */
  isFixed: boolean;
  setGid: (gid: string) => void;
  setDelay: (delay: string) => void;
  /** Gives the refusal, if it is certain that nothing has begun. */
  send: (input: unknown) => Promise<ApiError | undefined>;
  /** Prepares for another run, under a new gid. */
  reset: () => void;
}

/** `crypto.randomUUID` is missing on pages that came over plain HTTP. */
function newGid(saga: string, prefix = ""): string {
  const start = (saga.startsWith(prefix) ? saga : prefix + saga).slice(0, 43);
  const bytes = Array.from(crypto.getRandomValues(new Uint8Array(10)));
  return `${start}-${bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}

/** Once it is sent, the gid is in the address, so that loading the page again keeps it. */
export function useStart({ name, version }: SagaDefinition): Starter {
  const { query } = useRoute();
  const prefix = useScope()?.prefixes?.[0];
  const [gid, setGid] = useState(() => query.gid ?? newGid(name, prefix));
  const [delay, setDelay] = useState("");
  const [attempt, setAttempt] = useState<Attempt>({ stage: query.gid ? "kept" : "new" });
  const sent = useRef({ inFlight: false, mayHaveBegun: false }).current;
  const send = async (input: unknown) => {
    if (sent.inFlight) return undefined;
    sent.inFlight = true;
    setAttempt({ stage: "sending" });
    setQuery({ gid });
    try {
      const run = { gid, version, input, delay: delay.trim() || undefined, wait: "none" };
      await post(path`v1/sagas/${name}:run`, run);
      setAttempt({ stage: "started" });
    } catch (caught) {
      const error = caught as ApiError;
      // A refusal says nothing about an earlier attempt.
      sent.mayHaveBegun ||= !error.refused;
      if (error.problem?.transaction && error.problem.code !== "other_content")
        setAttempt({ stage: "started" });
      else if (sent.mayHaveBegun) setAttempt({ stage: "unknown", error });
      else {
        setAttempt({ stage: "refused", error });
        return error;
      }
    } finally {
      sent.inFlight = false;
    }
    return undefined;
  };
  const reset = () => {
    sent.mayHaveBegun = false;
    setGid(newGid(name, prefix));
    setAttempt({ stage: "new" });
    setQuery({ gid: "" });
  };
  const isFixed = ["sending", "unknown", "started"].includes(attempt.stage);
  return { gid, delay, attempt, isFixed, setGid, setDelay, send, reset };
}
