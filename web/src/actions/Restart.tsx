/** The restart of an aborted run, and the options that it shares with the restart of a group. */

import { useState } from "preact/hooks";

import {
  type Restarted,
  type SagaLine,
  stringifyJson,
  type Transaction,
  useCan,
  useLive,
} from "../api";
import { href } from "../router";
import { Button, Field, Notice } from "../ui";
import { type Action, checkUnchanged } from "./action";
import { ActionDialog } from "./ActionDialog";
import { dryRestart, restart, type RestartCommand, wordsOf } from "./command";
import { Check } from "./forms";
import { openDialog } from "./open";
import { RestartPlan } from "./Plan";
import { cautionOf, LABELS, mannerOf, MEANINGS, warningsOf } from "./wording";

/** The form of a restart. Only with a `saga` is there a version to choose. */
export function useRestart(saga: string | undefined, { isGroup = false } = {}) {
  const [version, setVersion] = useState("");
  const [again, setAgain] = useState(false);
  const sagas = useLive<SagaLine[]>(saga ? "v1/sagas" : null, {}, { everyMs: 0 });
  const [name, own] = saga?.split("@") ?? [];
  const versions = sagas.data?.find((line) => line.name === name)?.versions ?? [];
  const isWithdrawn = own !== undefined && versions.length > 0 && !versions.includes(Number(own));
  const command: RestartCommand = { verb: "restart", version: Number(version) || undefined, again };
  const form = (
    <>
      {(versions.length > 1 || isWithdrawn) && (
        <Field label="Version">
          <select value={version} onChange={(event) => setVersion(event.currentTarget.value)}>
            <option value="">The same as before</option>
            {versions.map((one) => (
              <option key={one} value={one}>
                Version {one}
              </option>
            ))}
          </select>
        </Field>
      )}
      {isGroup && (
        <Check checked={again} onChange={setAgain}>
          Include runs that are restarts themselves.
        </Check>
      )}
    </>
  );
  return { command, form };
}

const cautionsIn = ({ cautions = [] }: Restarted) =>
  warningsOf(...cautions.map((word) => `${cautionOf(word)}.`));

function actionOf(gid: string, command: RestartCommand): Action<Restarted> {
  return {
    title: `${LABELS.restart} ${gid}`,
    ...mannerOf("restart"),
    command: (reason) => wordsOf(gid, command, reason),
    async preview() {
      const dry = await dryRestart(gid, command);
      return { body: <RestartPlan dry={dry} />, warning: cautionsIn(dry), seen: dry };
    },
    async run(reason, { seen }) {
      // A delivery may have announced the abort while the operator was reading.
      await checkUnchanged(async () => {
        const { cautions = [] } = await dryRestart(gid, command);
        return cautions.every((word) => seen?.cautions?.includes(word));
      });
      const result = await restart(gid, command, reason);
      const { restarted_as, already } = result;
      return (
        <Notice title={already ? "It was restarted already" : "The next try has begun"}>
          <a class="mono" href={href("transactions", restarted_as)}>
            {restarted_as}
          </a>
          {cautionsIn(result)}
        </Notice>
      );
    },
  };
}

function RestartDialog({
  transaction,
  onClose,
}: {
  transaction: Transaction;
  onClose: () => void;
}) {
  const { command, form } = useRestart(transaction.saga ?? undefined);
  return (
    <ActionDialog
      action={actionOf(transaction.gid, command)}
      options={stringifyJson(command)}
      onClose={onClose}
    >
      <p class="muted">{MEANINGS.restart}</p>
      {form}
    </ActionDialog>
  );
}

/** The button that restarts a run. Only the role `operate` sees it. */
export function RestartAction({ transaction }: { transaction: Transaction }) {
  if (!useCan("operate")) return null;
  const open = () =>
    openDialog((close) => <RestartDialog transaction={transaction} onClose={close} />);
  return (
    <Button title={MEANINGS.restart} onClick={open}>
      {LABELS.restart}
    </Button>
  );
}
