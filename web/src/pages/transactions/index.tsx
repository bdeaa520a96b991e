// The live list of transactions. Its filters and its page are in the address.

import { type Filter, GroupActions } from "../../actions";
import { type CurrentStep, type TransactionLine, type TransactionPage, useLive } from "../../api";
import { href, setQuery, useRoute } from "../../router";
import {
  Badge,
  Card,
  type Column,
  Empty,
  Labels,
  Loaded,
  Notice,
  PageHeader,
  Pager,
  plural,
  shownState,
  StateBadge,
  Table,
  Time,
} from "../../ui";
import { QueueCause } from "../transaction/QueueCause";
import { bareAnswer, callName, named } from "../transaction/facts";
import { Sentence } from "../transaction/Sentence";
import { awaited } from "../transaction/waits";
import { filterOf, Filters } from "./Filters";
import "./transactions.css";

const RESOURCES_MAX = 6;

const addressOf = (line: TransactionLine): string => href("transactions", line.gid);

function State({ line }: { line: TransactionLine }) {
  return (
    <span class="txs-state">
      <StateBadge state={shownState(line)} />
      {line.stuck && <StateBadge state="stuck" />}
      {!line.stuck && line.steps?.[0]?.failure && (
        <Badge tone="warn" icon="warning">
          Failing
        </Badge>
      )}
      {line.restarted && (
        <Badge tone="info" icon="loop">
          Restarted
        </Badge>
      )}
      {line.waiting?.[0] && (
        <Badge tone="info" icon="pause">
          Waiting
        </Badge>
      )}
    </span>
  );
}

function Waits({
  waiting: [first, ...others],
}: {
  waiting: NonNullable<TransactionLine["waiting"]>;
}) {
  if (!first) return null;
  return (
    <div>
      <Sentence text={`${named(first.branch ?? "")} waits for ${awaited(first)}`} />
      {first.until_ms && (
        <span class="muted">
          {first.for === "time" ? ", " : ", times out "}
          <Time ms={first.until_ms} />
        </span>
      )}
      {others.length > 0 && `; and ${others.length} more`}
    </div>
  );
}

const nameOf = (step: CurrentStep): string => callName(step.failure ?? step);

function Trouble(props: { name: string; failures?: number; answer: string; others: number }) {
  const { name, failures, answer, others } = props;
  return (
    <>
      <div class="txs-stuck" title={answer}>
        <strong>
          {name}
          {!!failures && `, failed ${plural(failures, "time")}`}:
        </strong>{" "}
        {bareAnswer(answer)}
      </div>
      {others > 0 && <span class="muted small">and {others} more</span>}
    </>
  );
}

/** Where it is stuck, fails, waits or works; for any other transaction, its resources. */
function Where({ line }: { line: TransactionLine }) {
  const { steps = [] } = line;
  const [stuck, ...otherStuck] = line.stuck_at ?? [];
  if (stuck) {
    const step = steps.find(({ branch }) => branch === stuck.branch);
    const name = step ? nameOf(step) : (stuck.branch ?? "Asking back");
    return (
      <Trouble
        name={stuck.resource ? `${name} at ${stuck.resource}` : name}
        failures={step?.failure?.failed_attempts}
        answer={stuck.last_answer}
        others={otherStuck.length}
      />
    );
  }
  const [failure, ...otherFailures] = steps.flatMap((step) => step.failure ?? []);
  if (failure) {
    return (
      <Trouble
        name={callName(failure)}
        failures={failure.failed_attempts}
        answer={failure.message}
        others={otherFailures.length}
      />
    );
  }
  if (line.queued) {
    return (
      <div class="txs-queued">
        Waits for <QueueCause queued={line.queued} />
        <span class="muted">
          , queued <Time ms={line.queued.since_ms} />
        </span>
      </div>
    );
  }
  if (line.waiting?.length) return <Waits waiting={line.waiting} />;
  if (steps.length > 0) return <span>At {steps.map(nameOf).join(", ")}</span>;
  const names = [...new Set(line.resources)];
  const more = names.splice(RESOURCES_MAX).length;
  return <span class="muted">{names.join(", ") + (more > 0 ? ` and ${more} more` : "")}</span>;
}

/** The gid and the labels, each of which narrows the present filter. */
function Name({ line }: { line: TransactionLine }) {
  const filter = filterOf(useRoute());
  const narrowed = (added: string) => {
    const label = [...new Set([...(filter.label ?? []), added])];
    return href("transactions", undefined, { ...filter, label });
  };
  return (
    <>
      <a class="mono txs-gid" href={addressOf(line)}>
        {line.gid}
      </a>
      <Labels labels={line.labels} addressOf={narrowed} />
    </>
  );
}

const COLUMNS: Column<TransactionLine>[] = [
  { title: "Transaction", cell: (line) => <Name line={line} /> },
  { title: "State", cell: (line) => <State line={line} /> },
  { title: "Saga", optional: true, cell: ({ saga }) => saga && <span class="nowrap">{saga}</span> },
  { title: "Step or resources", cell: (line) => <Where line={line} /> },
  { title: "Changed", align: "right", cell: (line) => <Time ms={line.changed_at_ms} /> },
];

function Nothing({ filter, after, next }: { filter: Filter; after?: string; next?: string }) {
  if (next)
    return <Empty title="None on this page">Older transactions may match; go on with Next.</Empty>;
  if (after) return <Empty title="No more transactions" />;
  const names = Object.keys(filter).join();
  if (names === "") {
    return (
      <Empty title="No transactions yet" icon="exchange">
        They appear here when a program sends <code>POST /v1/transactions</code> or runs a saga.
      </Empty>
    );
  }
  const isWell = names === "state" && filter.state === "stuck";
  return (
    <Empty
      title={isWell ? "Nothing is stuck" : "No transaction matches"}
      icon={isWell ? "check" : "search"}
    >
      <a href={href("transactions")}>Show all transactions</a>
    </Empty>
  );
}

export function TransactionsPage() {
  const route = useRoute();
  const { after, limit } = route.query;
  const filter = filterOf(route);
  const live = useLive<TransactionPage>("v1/transactions", { ...filter, after, limit });
  const [shown, next] = [live.data?.transactions.length ?? 0, live.data?.next];
  const unchecked = live.data?.unchecked ?? [];
  const isEmpty = shown === 0 && !next && !after;
  return (
    <>
      <PageHeader
        title="Transactions"
        description="All that are open, and the finished ones until the retention period ends."
        actions={!isEmpty && <GroupActions filter={filter} onDone={live.refresh} />}
      />
      <Filters filter={filter} />
      {unchecked.length > 0 && (
        <Notice tone="warn" title="This list may be incomplete">
          Not checked: {unchecked.join("; ")}.
        </Notice>
      )}
      <Card flush>
        <Loaded live={live}>
          {({ transactions }) => (
            <Table
              label="Transactions"
              columns={COLUMNS}
              rows={transactions}
              rowKey={(line) => line.gid}
              rowHref={addressOf}
              empty={
                unchecked.length > 0 ? (
                  <Empty title="None at the nodes that answer" />
                ) : (
                  <Nothing filter={filter} after={after} next={next} />
                )
              }
            />
          )}
        </Loaded>
        <Pager
          key={JSON.stringify(filter)}
          after={after}
          next={next}
          onPage={(page) => setQuery({ after: page }, { replace: false })}
        >
          {shown > 0 &&
            `${plural(shown, "transaction")}${next || after ? " on this page" : ""}, newest first`}
        </Pager>
      </Card>
    </>
  );
}
