import { useEffect } from "preact/hooks";
import { type Found, path, type Searched, type Transaction, useLive } from "../../api";
import { href, navigate, useRoute } from "../../router";
import { Card, type Column, Empty, Icon, Loaded, Notice, PageHeader, Table } from "../../ui";
import { describe } from "./found";

const WHAT =
  "Search finds gids, labels, branch ids, trace ids, locks, keys, streams, sagas and groups.";

const COLUMNS: Column<Found>[] = [
  {
    title: "Name",
    cell: (found) => (
      <a class="mono" href={describe(found).address}>
        {found.name}
      </a>
    ),
  },
  {
    title: "Kind",
    cell: (found) => (
      <span class="row">
        <Icon name={describe(found).icon} />
        {found.kind}
        {found.scope && <span class="muted">in {found.scope}</span>}
      </span>
    ),
  },
  { title: "Found by", cell: (found) => <span class="muted">{found.by}</span> },
];

function Results({ found, incomplete }: Searched) {
  const nothing = incomplete ? "Nothing found where the node could look" : "Nothing found";
  return (
    <Table
      label="Results"
      columns={COLUMNS}
      rows={found}
      rowHref={(one) => describe(one).address ?? location.hash}
      rowKey={(one) => JSON.stringify(one)}
      empty={
        <Empty icon="search" title={nothing}>
          {WHAT}
        </Empty>
      }
    />
  );
}

/** Links to the lists for a label. If `q` is only its text, the run `gid` tells its name. */
function LabelLists({ q, gid }: { q: string; gid: string }) {
  const run = useLive<Transaction>(path`v1/transactions/${gid}`, {}, { everyMs: 0 });
  const labels = Object.entries(run.data?.labels ?? {}).flatMap(([name, text]) => {
    const label = `${name}=${text}`;
    return q === text || q === label ? label : [];
  });
  return (
    <>
      {labels.map((label) => (
        <Notice key={label}>
          <a href={href("transactions", undefined, { label })}>All transactions with {label}</a>,
          with their states and times
        </Notice>
      ))}
    </>
  );
}

/** What has this id or name. It goes on to the only exact match, unless `all` is in the address. */
export function SearchPage() {
  const { q, all } = useRoute().query;
  const live = useLive<Searched>(q ? "v1/search" : null, { q }, { everyMs: 0 });
  const [first, second] = live.data?.found.filter((found) => found.by !== "prefix") ?? [];
  const only = first && !second && !all ? describe(first).address : undefined;
  const labelled = live.data?.found.find((found) => found.by === "label");
  useEffect(() => {
    if (only) navigate(only, { replace: true });
  }, [only]);
  return (
    <>
      <PageHeader
        title="Search"
        description={
          q && (
            <>
              Results for <code>{q}</code>
            </>
          )
        }
      />
      {q && labelled && <LabelLists q={q} gid={labelled.name} />}
      <Card flush>
        {q ? (
          <Loaded live={live}>{(searched) => <Results {...searched} />}</Loaded>
        ) : (
          <Empty icon="search" title="Paste an id from a log into the search box">
            {WHAT}
          </Empty>
        )}
      </Card>
      {live.data?.incomplete && (
        <Notice title="There may be more">
          {live.data.incomplete.map((sentence) => (
            <p key={sentence}>{sentence}</p>
          ))}
        </Notice>
      )}
    </>
  );
}
