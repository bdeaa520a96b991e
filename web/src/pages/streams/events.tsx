/** Events as a table, and one event in full. */
import type { ComponentChildren } from "preact";
import { type EventPage, type StoredEvent, stringifyJson, useLive } from "../../api";
import { href, setQuery, useRoute } from "../../router";
import {
  Badge,
  Code,
  type Column,
  count,
  Dialog,
  Empty,
  Json,
  KeyValues,
  Loaded,
  Table,
  Time,
  timestamp,
} from "../../ui";
import "./events.css";

/** The number of rows on a page. */
export const PAGE_ROWS = 50;
const GLIMPSE_CHARS = 160;

/** Opens the event at a position over the present page, which must have an `EventDialog`. */
export function EventLink({
  position,
  children,
}: {
  position: number;
  children: ComponentChildren;
}) {
  const { section, name, query } = useRoute();
  return <a href={href(section, name, { ...query, event: position })}>{children}</a>;
}

function Tags({ tags = [] }: { tags?: string[] }) {
  return (
    <span class="row">
      {tags.map((tag) => (
        <Badge key={tag}>{tag}</Badge>
      ))}
    </span>
  );
}

const STREAM: Column<StoredEvent> = {
  title: "Stream",
  cell: ({ stream }) => (
    <a class="mono" href={href("streams", stream)}>
      {stream}
    </a>
  ),
};
const VERSION: Column<StoredEvent> = { title: "Version", cell: ({ version }) => count(version) };
const POSITION: Column<StoredEvent> = {
  title: "Position",
  cell: ({ position }) => count(position),
};
const TYPE: Column<StoredEvent> = {
  title: "Type",
  cell: ({ position, type }) => <EventLink position={position}>{type}</EventLink>,
};
const CONTENT: Column<StoredEvent>[] = [
  {
    title: "Data",
    optional: true,
    cell: ({ data }) => (
      <span class="event-glimpse mono muted">
        {stringifyJson(data ?? null).slice(0, GLIMPSE_CHARS)}
      </span>
    ),
  },
  { title: "Appended", align: "right", cell: ({ at_ms }) => <Time ms={at_ms} /> },
];

interface TableProps {
  events: StoredEvent[];
  ofOneStream?: boolean;
  empty: ComponentChildren;
}

/** Events with the beginning of their data. */
export function EventTable({ events, ofOneStream, empty }: TableProps) {
  const { section, name, query } = useRoute();
  return (
    <Table
      label="Events"
      columns={
        ofOneStream
          ? [TYPE, VERSION, { ...POSITION, optional: true }, ...CONTENT]
          : [TYPE, STREAM, POSITION, ...CONTENT]
      }
      rows={events}
      rowKey={(event) => event.position}
      rowHref={(event) => href(section, name, { ...query, event: event.position })}
      empty={empty}
    />
  );
}

/** One event with all that is stored of it. */
function EventDetails({ event }: { event: StoredEvent }) {
  const personal = Object.entries(event.personal ?? {}).map(
    ([subject, value]): [string, ComponentChildren] => [
      `Personal data of ${subject}`,
      value === null ? <Badge tone="neutral">Forgotten</Badge> : <Json value={value} />,
    ],
  );
  return (
    <KeyValues
      items={[
        ["Type", event.type],
        [
          "Stream",
          <>
            {STREAM.cell(event)}, version {count(event.version)}
          </>,
        ],
        ["Appended", timestamp(event.at_ms)],
        ["Happened", event.time],
        ["Id", event.id && <Code text={event.id} />],
        ["Tags", Boolean(event.tags?.length) && <Tags tags={event.tags} />],
        ["Schema version", event.schema_version],
        ["Data", <Json value={event.data ?? null} />],
        ["Metadata", event.metadata != null && <Json value={event.metadata} />],
        ...personal,
      ]}
    />
  );
}

function OpenEvent({ position }: { position: number }) {
  const live = useLive<EventPage>(
    "v1/events",
    { after: position - 1, limit: 1, upcast: "none" },
    { exact: true },
  );
  return (
    <Dialog wide title={`Event ${count(position)}`} onClose={() => setQuery({ event: undefined })}>
      <Loaded live={live}>
        {({ events: [event] }) =>
          event?.position === position ? (
            <EventDetails event={event} />
          ) : (
            <Empty title="There is no event at this position">
              It was deleted, or has not been appended yet.
            </Empty>
          )
        }
      </Loaded>
    </Dialog>
  );
}

/** Shows the event that the address names, if it names one. */
export function EventDialog() {
  const position = Number(useRoute().query.event);
  return Number.isSafeInteger(position) && position > 0 ? <OpenEvent position={position} /> : null;
}
