/** The sagas that the node keeps. */
import { useState } from "preact/hooks";
import { path, type SagaLine, type SagaRuns, useLive } from "../../api";
import { href, setQuery, useRoute } from "../../router";
import {
  Card,
  type Column,
  count,
  Empty,
  FilterInput,
  Loaded,
  PageHeader,
  Pager,
  StateBadge,
  Table,
  Time,
} from "../../ui";
import { share, totals } from "../saga/totals";

/** Each row asks for its own counts. */
const ROWS = 20;
const COUNT_EVERY_MS = 5000;

function Counted({ name, what }: { name: string; what: "open" | "aborted" }) {
  const live = useLive<SagaRuns>(path`v1/sagas/${name}/runs`, {}, { everyMs: COUNT_EVERY_MS });
  if (!live.data)
    return (
      <span class="muted" aria-busy={live.loading}>
        {live.loading ? "…" : "unknown"}
      </span>
    );
  const { open, stuck, aborted, decided } = totals(live.data.versions);
  if (what === "aborted") {
    if (decided === 0) return <span class="muted">–</span>;
    return (
      <span class="nowrap">
        {share(aborted, decided)} <span class="muted">of {count(decided)}</span>
      </span>
    );
  }
  return (
    <span class="row">
      {open > 0 ? (
        <a href={href("transactions", "", { saga: name, state: "open" })}>{count(open)} open</a>
      ) : (
        <span class="muted">none</span>
      )}
      {stuck > 0 && (
        <a href={href("transactions", "", { saga: name, state: "stuck" })}>
          <StateBadge state="stuck" label={`${count(stuck)} stuck`} />
        </a>
      )}
    </span>
  );
}

const COLUMNS: Column<SagaLine>[] = [
  {
    title: "Saga",
    cell: ({ name }) => (
      <a class="mono" href={href("sagas", name)}>
        {name}
      </a>
    ),
  },
  { title: "Description", cell: (saga) => saga.description },
  { title: "Runs now", cell: ({ name }) => <Counted name={name} what="open" /> },
  {
    title: "Aborted lately",
    align: "right",
    cell: ({ name }) => <Counted name={name} what="aborted" />,
  },
  { title: "Version", align: "right", cell: ({ versions }) => versions.at(-1) },
  {
    title: "Applied",
    align: "right",
    optional: true,
    cell: (saga) => <Time ms={saga.applied_at_ms} />,
  },
];

function List({ sagas, part }: { sagas: SagaLine[]; part: string }) {
  const [first, setFirst] = useState(0);
  const fits = (saga: SagaLine) =>
    `${saga.name} ${saga.description ?? ""}`.toLowerCase().includes(part.toLowerCase());
  const found = sagas.filter(fits);
  const empty =
    sagas.length > 0 ? (
      <Empty icon="search" title="No saga fits the filter" />
    ) : (
      <Empty icon="steps" title="No sagas yet">
        Store a definition with <code>handfast saga apply FILE</code>.
      </Empty>
    );
  return (
    <>
      <Table
        label="Sagas"
        columns={COLUMNS}
        rows={found.slice(first, first + ROWS)}
        rowKey={(saga) => saga.name}
        rowHref={(saga) => href("sagas", saga.name)}
        empty={empty}
      />
      <Pager
        after={first || undefined}
        next={first + ROWS < found.length ? first + ROWS : undefined}
        onPage={(after) => setFirst(Number(after ?? 0))}
      />
    </>
  );
}

/** All sagas, with their runs. */
export function SagasPage() {
  const live = useLive<SagaLine[]>("v1/sagas", {}, { everyMs: COUNT_EVERY_MS });
  const part = useRoute().query.name ?? "";
  return (
    <>
      <PageHeader
        title="Sagas"
        description="Transactions that are defined once, and run with an input."
      />
      <div class="toolbar">
        <FilterInput label="Filter sagas" value={part} onChange={(name) => setQuery({ name })} />
      </div>
      <Card flush>
        <Loaded live={live}>{(sagas) => <List key={part} sagas={sagas} part={part} />}</Loaded>
      </Card>
    </>
  );
}
