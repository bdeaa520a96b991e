/** A flow's definition as a graph of types. */
import type { FlowDefinition, OnOverdue } from "../../api";
import { href } from "../../router";
import { Card, duration, Json, StateBadge } from "../../ui";
import { Graph, type GraphBox } from "../../ui/Graph";
import { widthFor } from "./width";

/** Each type, with those that must follow it. The start comes first. */
function followersOf({ start, expect = {}, completed = [], compensated = [] }: FlowDefinition) {
  const expected = new Map(
    Object.entries(expect).map(([type, one]) => [
      type,
      [...(one.one_of ?? []), ...(one.all_of ?? [])],
    ]),
  );
  const reached = new Set([start]);
  for (const type of reached) expected.get(type)?.forEach((next) => reached.add(next));
  const types = [...reached, ...[...expected].flat(2), ...completed, ...compensated];
  return new Map(types.map((type) => [type, expected.get(type) ?? []]));
}

function Box({
  type,
  next,
  definition,
}: {
  type: string;
  next: string[];
  definition: FlowDefinition;
}) {
  const { within_ms, all_of } = (next.length > 0 && definition.expect?.[type]) || {};
  const end = (["compensated", "completed"] as const).find((state) =>
    definition[state]?.includes(type),
  );
  const which = next.length === 1 ? "next" : `${all_of?.length ? "all" : "one"} of ${next.length}`;
  const terms = within_ms == null ? which : `${which} within ${duration(within_ms)}`;
  return (
    <div class="flow-box">
      <strong class="truncate" title={type}>
        {type}
      </strong>
      {next.length > 0 && (
        <span class="muted small truncate">
          {terms}
          <span class="sr-only">: {next.join(", ")}</span>
        </span>
      )}
      {end && <StateBadge state={end} />}
    </div>
  );
}

function WhenOverdue({ action: { run, resource, message } }: { action: OnOverdue }) {
  if (run)
    return (
      <>
        An overdue run starts the saga <a href={href("sagas", run)}>{run}</a>.
      </>
    );
  return (
    <>
      An overdue run publishes <code>{message?.type ?? "a message"}</code> to{" "}
      <code>{message?.to}</code> at {resource}.
    </>
  );
}

/** What must follow what, and how a run ends. */
export function Definition({ definition }: { definition: FlowDefinition }) {
  const { start, completed = [], compensated = [], on_overdue: action } = definition;
  const followers = [...followersOf(definition)];
  const nodes = followers.map(([type, next]): GraphBox => ({
    id: type,
    after: followers.filter(([, others]) => others.includes(type)).map(([before]) => before),
    content: <Box type={type} next={next} definition={definition} />,
  }));
  const isFull = followers.some(
    ([type, next]) => next.length > 0 && [...completed, ...compensated].includes(type),
  );
  const description = (
    <>
      A run starts with <code>{start}</code>. {action && <WhenOverdue action={action} />}
    </>
  );
  return (
    <Card title="What must follow what" description={description} flush>
      <Graph
        allEdges
        label="Types of events"
        nodes={nodes}
        width={widthFor(nodes.map(({ id }) => id))}
        height={isFull ? 82 : 62}
      />
      <details class="flow-more">
        <summary>As JSON</summary>
        <Json value={definition} />
      </details>
    </Card>
  );
}
