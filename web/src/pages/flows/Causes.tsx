/** A run as a graph of causes, with what must still follow. */
import type { FlowExpected, FlowRun } from "../../api";
import { Badge, count, Time } from "../../ui";
import { Graph, type GraphBox } from "../../ui/Graph";
import { EventLink } from "../streams/events";
import { type Folded, foldRounds } from "./rounds";
import { widthFor } from "./width";

/** The height of a box with one name, and of each further name. */
const BOX_PX = 82;
const LINE_PX = 20;
/** A box names no more types than these. */
const NAMES_MAX = 3;

function Happened({ folded: { event, cause, times, loops } }: { folded: Folded }) {
  const from = event.source ?? event.stream;
  return (
    <div class="flow-box">
      <strong class="truncate" title={event.type}>
        <EventLink position={event.position}>{event.type}</EventLink>
      </strong>
      <span class="muted small truncate" title={from}>
        {from}
      </span>
      {cause && <span class="sr-only">caused by {cause.event.type}</span>}
      {loops || times > 1 ? (
        <Badge tone={loops ? "danger" : "neutral"} icon="loop">
          {count(times)} times{loops && ", in a loop"}
        </Badge>
      ) : (
        <span class="muted small">
          <Time ms={event.at_ms} />
        </span>
      )}
    </div>
  );
}

function Missing({ names, expected }: { names: string[]; expected: FlowExpected }) {
  const rest = names.length > NAMES_MAX ? names.slice(NAMES_MAX - 1) : [];
  return (
    <div class="flow-box">
      <div title={names.join(" or ")}>
        {names.slice(0, names.length - rest.length).map((name, at) => (
          <span key={name} class="truncate">
            {at > 0 && "or "}
            <strong>{name}</strong>
          </span>
        ))}
        {rest.length > 0 && `or one of ${rest.length} more`}
      </div>
      <span class="muted small truncate">
        due <Time ms={expected.due_at_ms} />
      </span>
      {expected.overdue ? (
        <Badge tone="danger">Missing</Badge>
      ) : (
        <Badge tone="info">Expected</Badge>
      )}
    </div>
  );
}

function eventBoxes(folded: Folded): GraphBox[] {
  const id = String(folded.index);
  const box = {
    id,
    after: folded.cause ? [String(folded.cause.index)] : [],
    class: folded.loops ? "tone-danger" : "",
    content: <Happened folded={folded} />,
  };
  const returns = [...folded.backTo].map(({ index, event: { type } }) => ({
    id: `${id} to ${index}`,
    after: [id],
    class: "tone-danger flow-back",
    content: (
      <div class="flow-box">
        <span class="small">The loop goes back to</span>
        <strong class="truncate" title={type}>
          {type}
        </strong>
      </div>
    ),
  }));
  return [box, ...returns];
}

/** Events that no way of arrows joins are concurrent. */
export function Causes({ run }: { run: FlowRun }) {
  const folded = foldRounds(run);
  // The rounds of a loop may each expect the same. The earliest is drawn.
  const gaps = new Map<string, GraphBox>();
  let lines = 1;
  for (const expected of run.expected) {
    const { mode, missing, overdue } = expected;
    for (const names of mode === "one_of" ? [missing] : missing.map((name) => [name])) {
      const after = [String(folded[expected.after]?.index)];
      const id = JSON.stringify([after, names]);
      const content = <Missing names={names} expected={expected} />;
      if (!gaps.has(id))
        gaps.set(id, { id, after, content, dashed: true, class: overdue ? "tone-danger" : "" });
      lines = Math.max(lines, Math.min(names.length, NAMES_MAX));
    }
  }
  const names = [
    ...run.events.map(({ type }) => type),
    ...run.expected.flatMap(({ missing }) => missing.map((name) => `or ${name}`)),
  ];
  return (
    <Graph
      allEdges
      whole
      label="Causes"
      nodes={[...[...new Set(folded)].flatMap(eventBoxes), ...gaps.values()]}
      width={widthFor(names)}
      height={BOX_PX + LINE_PX * (lines - 1)}
    />
  );
}
