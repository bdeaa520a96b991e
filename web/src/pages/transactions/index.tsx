// The live list of transactions. Its filters and its page are in the address.

import { GroupActions } from "../../actions";
import { type TransactionLine, type TransactionPage, useLive } from "../../api";
import { href, setQuery, useRoute } from "../../router";
import {
  Badge,
  Card,
  type Column,
  Empty,
  Loaded,
  Notice,
  PageHeader,
  Pager,
  plural,
  StateBadge,
  Table,
  Time,
} from "../../ui";
import { bareAnswer, named } from "../transaction/facts";
import { Sentence } from "../transaction/Sentence";
import { awaited } from "../transaction/waits";
import { type Filter, filterOf, Filters } from "./Filters";
import "./transactions.css";

const RESOURCES_MAX = 6;

const addressOf = (line: TransactionLine): string => href("transactions", line.gid);

function State({ line }: { line: TransactionLine }) {
  return (
    <span class="txs-state">
      <StateBadge state={line.state} />
      {line.stuck && <StateBadge state="stuck" />}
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

/** Where it is stuck or waits; for any other transaction, its resources. */
function Where({ line }: { line: TransactionLine }) {
  const [first, ...others] = line.stuck_at ?? [];
  if (!first && line.waiting?.length) return <Waits waiting={line.waiting} />;
  if (!first) {
    const names = [...new Set(line.resources)];
    const more = names.splice(RESOURCES_MAX).length;
    return <span class="muted">{names.join(", ") + (more > 0 ? ` and ${more} more` : "")}</span>;
  }
  return (
    <div class="txs-stuck" title={first.last_answer}>
      <strong>
        {first.branch ?? "Asking back"}
        {first.resource && ` at ${first.resource}`}
        {others.length > 0 && ` and ${others.length} more`}:
      </strong>{" "}
      {bareAnswer(first.last_answer)}
    </div>
  );
}

const COLUMNS: Column<TransactionLine>[] = [
  {
    title: "Transaction",
    cell: (line) => (
      <a class="mono txs-gid" href={addressOf(line)}>
        {line.gid}
      </a>
    ),
  },
  { title: "State", cell: (line) => <State line={line} /> },
  { title: "Saga", optional: true, cell: ({ saga }) => saga && <span class="nowrap">{saga}</span> },
  { title: "Resources", cell: (line) => <Where line={line} /> },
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
  const { query } = useRoute();
  const { after, limit } = query;
  const filter = filterOf(query);
  const live = useLive<TransactionPage>("v1/transactions", { ...filter, after, limit });
  const [shown, next] = [live.data?.transactions.length ?? 0, live.data?.next];
  const unchecked = live.data?.unchecked ?? [];
  const isEmpty = shown === 0 && !next && !after;
  const isOver = filter.state === "committed" || filter.state === "aborted";
  return (
    <>
      <PageHeader
        title="Transactions"
        description="All that are open, and the finished ones until the retention period ends."
        actions={!isEmpty && !isOver && <GroupActions filter={filter} onDone={live.refresh} />}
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
