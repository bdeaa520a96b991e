/** The dialog of every action: options, dry run, reason, command, and then the result. */

import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { Button, Dialog, ErrorState, Field, Loading, Notice } from "../ui";
import { type Action, isRefusal, messageOf, type Preview } from "./action";
import "./actions.css";
import { CommandLine } from "./CommandLine";
import { type Looked, type Run, usePreview, useRun } from "./useAction";

const REASON_BYTES_MAX = 1024;

interface Props<Seen> {
  action: Action<Seen>;
  /** The form for the action's options. */
  children?: ComponentChildren;
  /** Differs whenever the options do, which makes a new dry run. */
  options?: string;
  onClose: () => void;
}

function DryRun({ looked, onRetry }: { looked: Looked<unknown>; onRetry: () => void }) {
  const { preview, error, progress } = looked;
  return (
    <section class="action-preview stack" aria-live="polite" aria-busy={!preview && !error}>
      <h3>
        What will happen <span class="muted small">Dry run: nothing has changed yet</span>
      </h3>
      {error ? (
        <ErrorState error={error} onRetry={onRetry} />
      ) : (
        (progress ?? (!preview && <Loading />))
      )}
      {typeof preview?.blocked === "string" && <Notice>{preview.blocked}</Notice>}
      {preview?.warning && <Notice tone="warn">{preview.warning}</Notice>}
      {preview?.body}
    </section>
  );
}

function Result({ run }: { run: Run }) {
  if (run.phase === "asking") return null;
  if (run.phase === "running") return <>{run.progress ?? <Loading />}</>;
  if (run.phase === "done") {
    return typeof run.result === "string" ? (
      <Notice tone="ok">{run.result}</Notice>
    ) : (
      <>{run.result}</>
    );
  }
  if (isRefusal(run.error)) return <ErrorState error={run.error} />;
  return (
    <Notice tone="warn" title="The result is unknown">
      <p>{messageOf(run.error)}</p>
      <p>The action may have taken effect, or may still. Look at the state before you repeat it.</p>
    </Notice>
  );
}

function Reason(props: {
  need: Action["reason"];
  value: string;
  onInput: (text: string) => void;
  onEnter: () => void;
}) {
  if (props.need === "none") return null;
  return (
    <Field
      label={props.need === "optional" ? "Reason (optional)" : "Reason"}
      hint="The node logs it with the name of your token."
      error={isTooLong(props.value) && `A reason has at most ${REASON_BYTES_MAX} bytes.`}
    >
      <input
        type="text"
        autocomplete="off"
        value={props.value}
        onInput={(event) => props.onInput(event.currentTarget.value)}
        onKeyDown={(event) => event.key === "Enter" && !event.isComposing && props.onEnter()}
      />
    </Field>
  );
}

function isTooLong(reason: string): boolean {
  return new TextEncoder().encode(reason.trim()).length > REASON_BYTES_MAX;
}

function SameCommand({
  action,
  preview,
  reason,
}: {
  preview: Preview | undefined;
  action: Pick<Action, "command" | "commandNote">;
  reason: string;
}) {
  if (!action.command || !preview || preview.blocked) return null;
  if (preview.noCommand) return <p class="muted small">{preview.noCommand}</p>;
  return (
    <div class="action-command">
      <div class="field-label">The same on the command line</div>
      <CommandLine words={action.command(reason)} />
      {action.commandNote && <div class="muted small">{action.commandNote}</div>}
    </div>
  );
}

interface AfterwardsProps {
  phase: Run["phase"];
  stop: (() => void) | false | undefined;
  again: () => void;
  close: () => void;
}

/** The buttons once the action is confirmed. They ignore the rest of a double click on that. */
function Afterwards({ phase, stop, again, close }: AfterwardsProps) {
  if (phase === "running") {
    const click = (event: MouseEvent) => event.detail < 2 && stop && stop();
    return (
      <Button busy={!stop} onClick={click}>
        {stop ? "Stop" : "Sending…"}
      </Button>
    );
  }
  return (
    <>
      {phase === "not done" && <Button onClick={() => again()}>New dry run</Button>}
      <Button kind="primary" onClick={(event) => event.detail < 2 && close()}>
        Close
      </Button>
    </>
  );
}

/** Closes at a link that is followed, and keeps the focus inside when the buttons change. */
function useBody(phase: Run["phase"], close: () => void) {
  const body = useRef<HTMLDivElement>(null);
  useEffect(() => {
    window.addEventListener("hashchange", close);
    return () => window.removeEventListener("hashchange", close);
  }, [close]);
  useEffect(() => body.current?.focus(), [phase]);
  return body;
}

/** The action can be confirmed only while the dry run of its present options is shown. */
export function ActionDialog<Seen>({ action, children, options = "", onClose }: Props<Seen>) {
  const { run, round, start, again, stop } = useRun(action);
  const looked = usePreview(action, `${round} ${options}`);
  const [typed, setTyped] = useState("");
  const { preview } = looked;
  const reason = typed.trim();
  const hasReason = (action.reason ?? "required") !== "required" || reason !== "";
  const isReady = preview && !preview.blocked && hasReason && !isTooLong(reason);
  const confirm = () => void (isReady && start(reason, preview.seen));
  const close = () => void (run.phase === "running" || onClose());
  const body = useBody(run.phase, close);
  const footer =
    run.phase === "asking" ? (
      <>
        <Button onClick={close}>Cancel</Button>
        <Button kind={action.danger ? "danger" : "primary"} disabled={!isReady} onClick={confirm}>
          {preview?.confirm ?? action.confirm}
        </Button>
      </>
    ) : (
      <Afterwards phase={run.phase} stop={action.canStop && stop} again={again} close={close} />
    );
  return (
    <Dialog wide title={action.title} onClose={close} footer={footer}>
      <div class="action-body stack" ref={body} tabIndex={-1}>
        {run.phase === "asking" && (
          <>
            {children}
            {run.hasChanged && (
              <Notice tone="warn" title="Nothing was sent">
                The dry run no longer held, or could not be repeated. Read the new one.
              </Notice>
            )}
            <DryRun looked={looked} onRetry={() => again()} />
            <Reason need={action.reason} value={typed} onInput={setTyped} onEnter={confirm} />
            <SameCommand {...{ action, preview }} reason={reason || (hasReason ? "" : "WHY")} />
          </>
        )}
        <div class="action-result stack" role="status" aria-busy={run.phase === "running"}>
          <Result run={run} />
        </div>
      </div>
    </Dialog>
  );
}
