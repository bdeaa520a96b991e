/** The consumer groups. */
import { type ConsumerGroup, type GroupPage, useLive } from "../../api";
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
  Table,
} from "../../ui";
import { PAGE_ROWS } from "../streams/events";
import { Group } from "./Group";
import { describe, Kind, Standing, workersOf } from "./standing";

const COLUMNS: Column<ConsumerGroup>[] = [
  {
    title: "Group",
    cell: (group) => (
      <span class="row">
        <a class="mono" href={href("groups", group.name)}>
          {group.name}
        </a>
        <Kind group={group} />
      </span>
    ),
  },
  { title: "State", cell: (group) => <Standing group={group} /> },
  {
    title: "Gets",
    optional: true,
    cell: ({ settings }) => <span class="muted">{describe(settings)}</span>,
  },
  { title: "Lag", align: "right", cell: ({ lag }) => count(lag) },
  { title: "Workers", align: "right", cell: (group) => count(workersOf(group)) },
];

function Groups() {
  const { prefix, after } = useRoute().query;
  const live = useLive<GroupPage>("v1/groups", { prefix, after, limit: PAGE_ROWS });
  const empty =
    prefix || after ? (
      <Empty icon="search" title="No group matches" />
    ) : (
      <Empty icon="fork" title="No consumer groups yet">
        A program creates one with <code>PUT /v1/groups/NAME</code>.
      </Empty>
    );
  return (
    <>
      <PageHeader
        title="Groups"
        description="A consumer group shares events among workers, and keeps the order of each key."
      />
      <div class="toolbar">
        <FilterInput
          label="Name begins with"
          value={prefix}
          onChange={(prefix) => setQuery({ prefix, after: undefined })}
        />
      </div>
      <Card flush>
        <Loaded live={live}>
          {({ groups }) => (
            <Table
              label="Groups"
              columns={COLUMNS}
              rows={groups}
              rowKey={({ name }) => name}
              rowHref={({ name }) => href("groups", name)}
              empty={empty}
            />
          )}
        </Loaded>
        <Pager after={after} next={live.data?.next} onPage={(after) => setQuery({ after })} />
      </Card>
    </>
  );
}

/** `#/groups`, or one of them. */
export function GroupsPage() {
  const { name } = useRoute();
  return name ? <Group key={name} name={name} /> : <Groups />;
}
