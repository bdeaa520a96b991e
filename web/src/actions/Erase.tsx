/** The erasure of one finished transaction. */

import type { BulkDone, Transaction } from "../api";
import { Button, Notice, plural } from "../ui";
import { type Action, checkUnchanged } from "./action";
import { erase, wordsOf, YOUR_REASON } from "./command";
import { Gids } from "./GroupReport";
import { openAction } from "./open";
import { LABELS, mannerOf, MEANINGS } from "./wording";

const refusalsIn = ({ refused = {} }: BulkDone) => new Map(Object.entries(refused));

function Result({ done }: { done: BulkDone }) {
  const [refused, unknown] = [refusalsIn(done), done.unknown ?? []];
  const isWhole = refused.size + unknown.length === 0;
  return (
    <>
      <Notice tone={isWhole ? "ok" : "warn"}>
        {isWhole ? "The data are erased." : "Some of the data may be left. Repeat the command."}
      </Notice>
      <div>
        <Gids title="Unknown" of={unknown} open />
        <Gids title="Refused" of={refused} open />
        <Gids title="Erased" of={done.taken} />
      </div>
    </>
  );
}

function actionOf(gid: string): Action<string[]> {
  return {
    title: `${LABELS.erase} ${gid}`,
    ...mannerOf("erase"),
    command: (reason) => wordsOf(gid, { verb: "erase" }, reason),
    async preview() {
      const dry = await erase(gid, YOUR_REASON, true);
      const [refusal] = refusalsIn(dry).values();
      return {
        seen: dry.taken,
        blocked: refusal && `It cannot be erased: ${refusal}.`,
        warning: !refusal && MEANINGS.erase,
        body: !refusal && (
          <div>
            <p>This erases the data of {plural(dry.taken.length, "transaction")}.</p>
            <Gids title="Would be erased" of={dry.taken} open />
            <Gids title="Erased before" of={dry.already ?? []} />
          </div>
        ),
      };
    },
    async run(reason, { seen = [] }) {
      // It may have got another try while the operator was reading.
      await checkUnchanged(async () => {
        const { taken } = await erase(gid, YOUR_REASON, true);
        return taken.every((one) => seen.includes(one));
      });
      return <Result done={await erase(gid, reason, false)} />;
    },
  };
}

/** The button that erases a transaction, with its other tries, unused signals and outbox rows. */
export function EraseAction({ transaction }: { transaction: Transaction }) {
  return (
    <Button title={MEANINGS.erase} onClick={() => openAction(actionOf(transaction.gid))}>
      {LABELS.erase}
    </Button>
  );
}
