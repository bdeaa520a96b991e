/** The commands to all transactions of a filter. */

import { useEffect, useState } from "preact/hooks";

import {
  type BranchView,
  get,
  path,
  stringifyJson,
  type Transaction,
  type TransactionPage,
  useCan,
  useLive,
  type Resource,
} from "../api";
import { Badge, Button, count, plural, timestamp } from "../ui";
import { type Action, messageOf, waitingFor } from "./action";
import { ActionDialog } from "./ActionDialog";
import { mayApply, verbsOfBranch, verbsOfFilter } from "./applies";
import {
  type Command,
  dryRestart,
  dryRun,
  type Ending,
  type Filter,
  selecting,
  type Verb,
  wordsOf,
} from "./command";
import type { Draft } from "./draft";
import { useDraft } from "./DraftForm";
import { BranchChoice, EndingChoice, type Options } from "./forms";
import { GROUP_MAX, type GroupPlan, keepAlike, planGroup, runGroup } from "./group";
import { PlanReport, Progress, ResultReport } from "./GroupReport";
import { openDialog } from "./open";
import { Plan, RestartPlan } from "./Plan";
import { useRestart } from "./Restart";
import { LABELS, mannerOf, MEANINGS, warningsOf } from "./wording";

/** How many transactions are read to learn the names of a group's branches. */
const SAMPLES_MAX = 8;

/** A branch that needs an operator, and one transaction that has it. */
interface Sample {
  gid: string;
  branch: BranchView;
  verbs: Verb[];
}

/** Reads one transaction for each kind of trouble on the first page of the group. */
async function readSamples(filter: Filter): Promise<Sample[]> {
  const { transactions } = await get<TransactionPage>("v1/transactions", { ...filter, limit: 500 });
  const kinds = new Map(
    transactions.map((line) => [
      String([line.resources, line.stuck_at?.map((at) => at.branch)]),
      line.gid,
    ]),
  );
  const gids = [...kinds.values()].slice(0, SAMPLES_MAX);
  const whole = await Promise.all(
    gids.map((gid) => get<Transaction>(path`v1/transactions/${gid}`)),
  );
  return whole.flatMap((transaction) =>
    (transaction.branches ?? [])
      .filter(
        (branch) =>
          ["stuck", "heuristic"].includes(branch.state) &&
          (filter.resource ?? branch.resource) === branch.resource,
      )
      .map((branch) => ({
        gid: transaction.gid,
        branch,
        verbs: verbsOfBranch(transaction, branch),
      })),
  );
}

/** The branches that this command can name, or why there are none. */
function useSamples(filter: Filter, verb: Verb): Sample[] | string {
  const [samples, setSamples] = useState<Sample[] | string>("Reading the transactions…");
  useEffect(() => {
    if (verb !== "edit" && verb !== "resolve") return;
    readSamples(filter).then(
      (all) => {
        const fitting = all.filter(({ verbs }) => verbs.includes(verb));
        setSamples(
          fitting.length > 0 ? fitting : `No branch to ${verb} was found among the newest.`,
        );
      },
      (error: unknown) => setSamples(messageOf(error)),
    );
  }, [filter, verb]);
  return samples;
}

const NO_EDIT_COMMAND =
  "No single command does the same: `tx edit` with this filter would give these calls also to transactions that have other ones. Edit each by its gid.";

const SEVERAL_SAGAS =
  "These are runs of several sagas. If one has started another under a gid made from its own, restarting both does that work twice. Restart only the starting saga.";

const sagaCount = ({ gidUses }: GroupPlan) =>
  new Set(Object.keys(gidUses).map((saga) => saga.split("@")[0])).size;

async function exampleOf(gid: string, command: Command) {
  if (command.verb === "erase") return undefined;
  if (command.verb === "restart") return <RestartPlan dry={await dryRestart(gid, command)} />;
  return <Plan dry={await dryRun(gid, command)} />;
}

function stepsOf(
  filter: Filter,
  { command, losses = [], original }: Options & { original?: Draft },
): Pick<Action<GroupPlan>, "preview" | "run" | "command"> {
  if (typeof command === "string") return waitingFor(command);
  return {
    command: (reason) => wordsOf(filter, command, reason),
    async preview({ signal, show }) {
      const plan = await planGroup(filter, command, signal, (looked) =>
        show(<p>Looked at {plural(looked, "transaction")}…</p>),
      );
      const matching = plan.taken.length;
      if (original) await keepAlike(plan, original, signal);
      const mayDiffer = original && (plan.taken.length < matching || plan.isPartial);
      const [first] = plan.warnings;
      const [gid] = plan.taken;
      // It is only an example, and its transaction may have ended since.
      const example = gid ? await exampleOf(gid, command).catch(() => undefined) : undefined;
      return {
        seen: plan,
        noCommand: mayDiffer ? NO_EDIT_COMMAND : undefined,
        body: <PlanReport plan={plan} example={example} />,
        confirm: `${LABELS[command.verb]} ${plural(plan.taken.length, "transaction")}`,
        blocked: plan.taken.length === 0 && "No transaction would accept the command.",
        warning: warningsOf(
          first && `${count(plan.warnings.size)} with a warning, such as ${first[0]}: ${first[1]}`,
          plan.isPartial &&
            `Only the newest ${count(GROUP_MAX)} were looked at.${original ? "" : " The command line reaches all."}`,
          plan.unchecked && `Not checked: ${plan.unchecked}.`,
          sagaCount(plan) > 1 && SEVERAL_SAGAS,
          ...losses,
        ),
      };
    },
    async run(reason, { signal, show, seen: plan }) {
      if (!plan) return null;
      show(<Progress plan={plan} />);
      const result = await runGroup({ filter, command, reason, plan }, signal, (sofar) =>
        show(<Progress plan={plan} result={sofar} />),
      );
      return <ResultReport plan={plan} result={result} makesCalls={command.verb !== "erase"} />;
    },
  };
}

function useResolve(branch: BranchView | undefined): Options {
  const [chosen, setChosen] = useState<{ name?: string; outcome?: Ending }>({});
  if (!branch) return { command: "Choose a branch." };
  const { name } = branch;
  const outcome = chosen.name === name ? chosen.outcome : undefined;
  const command: Command | string = outcome
    ? { verb: "resolve", branch: name, outcome }
    : "Say what you saw. It must be true of every one.";
  return {
    command,
    form: (
      <EndingChoice
        branch={branch}
        value={outcome}
        onChange={(next) => setChosen({ name, outcome: next })}
      />
    ),
  };
}

interface Props {
  filter: Filter;
  onDone?: () => void;
}

function FilterBadges({ filter }: { filter: Filter }) {
  const { label = [], since_ms, until_ms, ...others } = filter;
  const texts = [
    ...Object.entries(others).map(([part, value]) => `${part}: ${value}`),
    ...label.map((one) => `label: ${one}`),
    since_ms !== undefined && `since: ${timestamp(since_ms)}`,
    until_ms !== undefined && `until: ${timestamp(until_ms)}`,
  ];
  return (
    <div class="row action-filter">
      {texts.map((text) => text && <Badge key={text}>{text}</Badge>)}
    </div>
  );
}

function GroupDialog({
  verb,
  filter,
  onDone,
  onClose,
}: Props & { verb: Verb; onClose: () => void }) {
  const found = useSamples(filter, verb);
  const samples = typeof found === "string" ? [] : found;
  const [name, setName] = useState("");
  const sample = samples.find(({ branch }) => branch.name === name) ?? samples[0];
  const edit = useDraft(verb === "edit" ? sample?.gid : undefined, sample?.branch.name ?? "");
  const resolve = useResolve(sample?.branch);
  const ofBranch =
    typeof found === "string" ? { command: found } : verb === "edit" ? edit : resolve;
  const restart = useRestart(verb === "restart" ? filter.saga : undefined, { isGroup: true });
  let options: Options = ofBranch;
  if (verb === "restart") options = restart;
  else if (verb !== "edit" && verb !== "resolve") options = { command: { verb } };
  // The question names one resource, so the answer must not count for another.
  const narrowed = { ...filter, ...(sample && { resource: sample.branch.resource }) };
  const action = {
    title: `${LABELS[verb]} a group`,
    ...mannerOf(verb),
    ...stepsOf(narrowed, options),
    canStop: true,
    commandNote: `It asks first, and reaches all that match when you run it${verb === "edit" ? ", whatever calls they have" : ""}.`,
    onDone,
  };
  return (
    <ActionDialog
      action={action}
      options={stringifyJson([narrowed, options.command])}
      onClose={onClose}
    >
      <p class="muted">{MEANINGS[verb]}</p>
      <FilterBadges filter={narrowed} />
      <BranchChoice
        names={[...new Set(samples.map(({ branch }) => branch.name))]}
        value={sample?.branch.name ?? ""}
        onChange={setName}
      />
      {options.form}
    </ActionDialog>
  );
}

/** The commands to offer. What applies to a group changes seldom, so it is read seldom. */
function useVerbs(filter: Filter): Verb[] {
  const verbs = useCan("operate") ? verbsOfFilter(filter) : [];
  const hasChoice = verbs.length > 1;
  const query = { ...selecting(filter), limit: 100 };
  const page = useLive<TransactionPage>(hasChoice ? "v1/transactions" : null, query, {
    everyMs: 15_000,
  });
  const resources = useLive<Resource[]>(hasChoice ? "v1/resources" : null, {}, { everyMs: 0 });
  const [lines, all] = [page.data, resources.data];
  if (page.loading || resources.loading) return [];
  return lines && all ? verbs.filter((verb) => mayApply(verb, filter, lines, all)) : verbs;
}

/** A button for each command that can apply to the group. Only the role `operate` sees them. */
export function GroupActions({ filter, onDone }: Props) {
  const verbs = useVerbs(filter);
  if (verbs.length === 0) return null;
  const open = (verb: Verb) =>
    openDialog((close) => (
      <GroupDialog verb={verb} filter={selecting(filter)} onDone={onDone} onClose={close} />
    ));
  return (
    <div class="row" role="group" aria-label="Actions for the group">
      {verbs.map((verb) => (
        <Button key={verb} small title={MEANINGS[verb]} onClick={() => open(verb)}>
          {LABELS[verb]} all
        </Button>
      ))}
    </div>
  );
}
