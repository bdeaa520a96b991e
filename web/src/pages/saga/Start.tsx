/** The form that starts a run. */
import { useRef } from "preact/hooks";
import { CommandLine, words } from "../../actions";
import { path, type SagaDefinition, stringifyJson, type Transaction, useLive } from "../../api";
import { href } from "../../router";
import {
  Button,
  Card,
  ErrorState,
  Field,
  Notice,
  Segments,
  shownState,
  StateBadge,
} from "../../ui";
import { splitStack } from "../transaction/facts";
import { faultsOf } from "./draft";
import { Control, Members } from "./Fields";
import { type Input, useInput } from "./useInput";
import { type Starter, useStart } from "./useStart";

const VIEWS = [
  { value: "form", label: "Form" },
  { value: "json", label: "JSON" },
];

function Started({ gid }: { gid: string }) {
  const run = useLive<Transaction>(path`v1/transactions/${gid}`, {}, { everyMs: 1000 }).data;
  return (
    <Notice title="The node has taken the run">
      <span class="row">
        <a class="mono" href={href("transactions", gid)}>
          {gid}
        </a>
        {run && <StateBadge state={shownState(run)} />}
        {run?.stuck && <StateBadge state="stuck" />}
      </span>
      {run?.reason && <p>{splitStack(run.branches ?? [], run.reason.message)[0]}</p>}
    </Notice>
  );
}

function Outcome({ starter: { gid, attempt, reset } }: { starter: Starter }) {
  const link = (
    <a class="mono" href={href("transactions", gid)}>
      {gid}
    </a>
  );
  const renew = (
    <Button small onClick={reset}>
      Use a new gid
    </Button>
  );
  if (attempt.stage === "started") return <Started gid={gid} />;
  if (attempt.stage === "unknown") {
    return (
      <Notice tone="warn" title="It is not known whether the run has started">
        <p>{attempt.error.message}</p>
        <p>Send it again: under the same gid it cannot run twice. Or look for {link}.</p>
      </Notice>
    );
  }
  if (attempt.stage === "kept") {
    return (
      <Notice title="This gid was sent before" actions={renew}>
        If {link} has started, the form starts no second run.
      </Notice>
    );
  }
  const code = attempt.error?.problem?.code;
  if (code === "other_content") {
    return (
      <Notice tone="warn" title="This gid is taken" actions={renew}>
        {link} exists with another input or version. Nothing new has started. Read it first: if it
        is the same work, a new gid does that work twice.
      </Notice>
    );
  }
  return attempt.error && code !== "bad_input" ? <ErrorState error={attempt.error} /> : null;
}

function Editor({ input: { shape, draft, shown, edit } }: { input: Input }) {
  const given = { draft, pointer: "", faults: shown, onChange: edit };
  if (shape.kind !== "object") return <Control {...given} label="Input" required shape={shape} />;
  return (
    <>
      <Members {...given} members={shape.members} />
      {shown.has("") && (
        <div class="field-error" role="alert">
          {shown.get("")}
        </div>
      )}
    </>
  );
}

function Form({ input, starter }: { input: Input; starter: Starter }) {
  const form = useRef<HTMLFormElement>(null);
  const { stage } = starter.attempt;
  const submit = async (event: Event) => {
    event.preventDefault();
    if (stage === "started") return;
    input.show(input.own);
    const refusal = input.own.size === 0 ? await starter.send(input.value) : undefined;
    if (refusal?.problem?.code === "bad_input")
      input.show(faultsOf(refusal.problem, input.shape, input.draft));
    requestAnimationFrame(() =>
      form.current?.querySelector<HTMLElement>('[aria-invalid="true"]')?.focus(),
    );
  };
  return (
    <form class="stack" ref={form} noValidate onSubmit={(event) => void submit(event)}>
      <fieldset class="saga-input stack" disabled={starter.isFixed} aria-label="The run">
        <Editor input={input} />
        <Field label="Gid" hint="The run's name. Under one gid, a run starts only once.">
          <input
            class="mono"
            required
            spellcheck={false}
            value={starter.gid}
            onInput={(event) => starter.setGid(event.currentTarget.value)}
          />
        </Field>
        <Field label="Delay" hint="Such as 10m or 30d: the run is queued for that time. Optional.">
          <input
            class="mono"
            spellcheck={false}
            value={starter.delay}
            onInput={(event) => starter.setDelay(event.currentTarget.value)}
          />
        </Field>
      </fieldset>
      <div role="status" class="saga-outcome">
        <Outcome starter={starter} />
      </div>
      <div class="row">
        <Button kind="primary" type="submit" busy={stage === "sending" || stage === "started"}>
          {stage === "unknown" ? "Send again" : stage === "started" ? "Started" : "Start the run"}
        </Button>
        {stage === "started" && <Button onClick={starter.reset}>Prepare another</Button>}
      </div>
    </form>
  );
}

/** It stays mounted while another view is shown, so that it keeps what is typed and sent. */
export function Start({ definition, hidden }: { definition: SagaDefinition; hidden: boolean }) {
  const [input, starter] = [useInput(definition.input), useStart(definition)];
  if (hidden) return null;
  const flags = {
    version: String(definition.version),
    gid: starter.gid,
    delay: starter.delay.trim(),
    input: stringifyJson(input.value),
  };
  const views = (
    <Segments
      label="Edit the input as"
      value={input.shape.kind === "object" ? "form" : "json"}
      options={VIEWS}
      onChange={input.showAs}
    />
  );
  return (
    <div class="saga-start">
      <Card
        title={`Start version ${definition.version}`}
        actions={input.hasForm && !starter.isFixed && views}
      >
        <Form input={input} starter={starter} />
      </Card>
      <Card
        title="On the command line"
        description="With this gid, the command and the form start the same run."
      >
        {input.own.size === 0 ? (
          <CommandLine words={words("saga run", [definition.name], flags)} />
        ) : (
          <span class="muted">The command appears when the input is complete.</span>
        )}
      </Card>
    </div>
  );
}
