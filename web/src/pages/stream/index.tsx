/** The events of one stream, the newest first. */
import { path, type StreamPage as Page, type StreamState, useLive } from "../../api";
import { href, setQuery, useRoute } from "../../router";
import { Badge, Card, count, Empty, Loaded, PageHeader, Pager, plural } from "../../ui";
import { EventDialog, EventTable, PAGE_ROWS } from "../streams/events";

function summary({ first, last }: StreamState): string {
  if (last === 0) return "It has never had an event.";
  if (first > last) return `All its events were deleted. The last had version ${count(last)}.`;
  const deleted = first > 1 ? ` Those before version ${count(first)} were deleted.` : "";
  return `${plural(last - first + 1, "event")}, the newest first.${deleted}`;
}

/** `#/streams/NAME`. */
export function StreamPage({ name }: { name: string }) {
  const { from } = useRoute().query;
  const query = { from, backwards: true, limit: PAGE_ROWS, upcast: "none" };
  const live = useLive<Page>(path`v1/streams/${name}`, query, { exact: true });
  const stream = live.data?.stream;
  const empty = <Empty icon="layers" title={from ? "No older events" : "No events"} />;
  return (
    <>
      <PageHeader
        mono
        title={name}
        back={{ href: href("streams"), label: "Streams" }}
        badges={
          stream?.closed && (
            <Badge icon="lock" title="It takes no more events.">
              Closed
            </Badge>
          )
        }
        description={stream && summary(stream)}
      />
      <Card flush>
        <Loaded live={live}>
          {({ events }) => <EventTable ofOneStream events={events} empty={empty} />}
        </Loaded>
        <Pager after={from} next={live.data?.next} onPage={(from) => setQuery({ from })} />
      </Card>
      <EventDialog />
    </>
  );
}
