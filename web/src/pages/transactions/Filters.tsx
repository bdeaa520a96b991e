// The controls that write the list's filters into the address.

import { href, setQuery } from "../../router";
import { Button, FilterInput, Icon, lookOf, Segments } from "../../ui";

const NAMES = ["state", "resource", "saga", "prefix", "error"] as const;

/** The filters that are set. */
export type Filter = Partial<Record<(typeof NAMES)[number], string>> & { waiting?: boolean };

export function filterOf(query: Record<string, string | undefined>): Filter {
  const texts = NAMES.flatMap((name) => (query[name] ? [[name, query[name]] as const] : []));
  return { ...Object.fromEntries(texts), ...(query.waiting === "true" && { waiting: true }) };
}

const GROUPS = [
  { value: "", label: "All" },
  { value: "open", label: "Open" },
  { value: "waiting", label: "Waiting" },
  { value: "in-doubt", label: "In doubt" },
  { value: "retrying", label: "Retrying" },
  { value: "stuck", label: "Stuck" },
];

const STATES = "running preparing held deciding committing aborting committed aborted mixed".split(
  " ",
);

/** A cursor belongs to the filter that it came from. */
const change = (filter: Record<string, string | undefined>): void =>
  setQuery({ ...filter, after: undefined });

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
      {error && (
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
      )}
    </div>
  );
}
