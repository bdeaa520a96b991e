import { useEffect } from "preact/hooks";
import { type Found, type Searched, useLive } from "../../api";
import { navigate, useRoute } from "../../router";
import { Card, type Column, Empty, Icon, Loaded, Notice, PageHeader, Table } from "../../ui";
import { describe } from "./found";

const WHAT = "Search finds gids, branch ids, trace ids, locks, keys, streams, sagas and groups.";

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

/** What has this id or name. It goes on to the only exact match, unless `all` is in the address. */
export function SearchPage() {
  const { q, all } = useRoute().query;
  const live = useLive<Searched>(q ? "v1/search" : null, { q }, { everyMs: 0 });
  const [first, second] = live.data?.found.filter((found) => found.by !== "prefix") ?? [];
  const only = first && !second && !all ? describe(first).address : undefined;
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
      <Card flush>
        {q ? (
          <Loaded live={live}>
            {({ found, incomplete }) => (
              <Table
                label="Results"
                columns={COLUMNS}
                rows={found}
                rowHref={(one) => describe(one).address ?? location.hash}
                rowKey={(one) => JSON.stringify(one)}
                empty={
                  <Empty
                    icon="search"
                    title={incomplete ? "Nothing found where the node could look" : "Nothing found"}
                  >
                    {WHAT}
                  </Empty>
                }
              />
            )}
          </Loaded>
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
