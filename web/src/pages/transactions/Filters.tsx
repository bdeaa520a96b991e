// The controls that write the list's filters into the address.

import type { Filter } from "../../actions";
import type { Query } from "../../api";
import { href, type Route, setQuery } from "../../router";
import { Button, FilterInput, Icon, lookOf, Segments } from "../../ui";
import { LabelFilter } from "./LabelFilter";
import { TimeFilter } from "./TimeFilter";

const TEXTS = ["state", "resource", "saga", "prefix", "error"];
const TIMES = ["since_ms", "until_ms"];

/** The filters that are set. A time that is no number stays in, so that the node refuses it. */
export function filterOf({ query, labels }: Route): Filter {
  const read = (names: string[], parse: (text: string) => unknown): Filter =>
    Object.fromEntries(
      names.flatMap((name) => (query[name] ? [[name, parse(query[name])] as const] : [])),
    );
  return {
    ...read(TEXTS, String),
    ...(query.waiting === "true" && { waiting: true }),
    ...(labels.length > 0 && { label: labels }),
    ...read(TIMES, Number),
  };
}

const GROUPS = [
  { value: "", label: "All" },
  { value: "open", label: "Open" },
  { value: "waiting", label: "Waiting" },
  { value: "in-doubt", label: "In doubt" },
  { value: "retrying", label: "Retrying" },
  { value: "stuck", label: "Stuck" },
];

const STATES =
  "queued running preparing held deciding committing aborting committed aborted mixed".split(" ");

/** A cursor belongs to the filter that it came from. */
const change = (filter: Query): void => setQuery({ ...filter, after: undefined });

export function Filters({ filter }: { filter: Filter }) {
  const { state = "", resource, saga, prefix, error, waiting } = filter;
  const pick = (picked: string) =>
    change(
      picked === "waiting"
        ? { state: undefined, waiting: "true", error: undefined }
        : { state: picked, waiting: undefined, error: undefined },
    );
  return (
    <div class="toolbar txs-filters" role="group" aria-label="Filters">
      <Segments
        label="Group of states"
        value={waiting ? "waiting" : state}
        options={GROUPS}
        onChange={pick}
      />
      <select
        aria-label="State"
        value={STATES.includes(state) ? state : ""}
        onChange={(event) => pick(event.currentTarget.value)}
      >
        <option value="">State…</option>
        {STATES.map((one) => (
          <option key={one} value={one}>
            {lookOf(one).word}
          </option>
        ))}
      </select>
      <FilterInput
        label="Gid begins with"
        value={prefix}
        onChange={(text) => change({ prefix: text.trim() })}
      />
      <FilterInput
        label="Resource"
        value={resource}
        onChange={(text) => change({ resource: text.trim() })}
      />
      <FilterInput label="Saga" value={saga} onChange={(text) => change({ saga: text.trim() })} />
      {Object.keys(filter).length > 0 && <a href={href("transactions")}>Clear</a>}
      <div class="toolbar txs-filter-line">
        <TimeFilter range={filter} onChange={change} />
        <LabelFilter labels={filter.label ?? []} onChange={(label) => change({ label })} />
      </div>
      {error && <ErrorFilter error={error} />}
    </div>
  );
}

function ErrorFilter({ error }: { error: string }) {
  return (
    <div class="txs-error">
      <span class="muted">Only with the error</span>
      <code>{error}</code>
      <Button
        kind="quiet"
        small
        aria-label="Remove the filter by error"
        onClick={() => change({ error: undefined })}
      >
        <Icon name="cross" />
      </Button>
    </div>
  );
}
