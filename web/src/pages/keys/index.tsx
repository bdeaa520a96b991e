/** Idempotency keys: at first those that are unknown or run. `?scope=&key=` shows one. */

import { type IdempotencyKey, type KeyPage, useLive } from "../../api";
import { href, setQuery, useRoute } from "../../router";
import {
  Card,
  type Column,
  Empty,
  FilterInput,
  Loaded,
  PageHeader,
  Pager,
  Segments,
  StateBadge,
  Table,
  Time,
} from "../../ui";
import "./keys.css";
import { OneKey } from "./OneKey";

function keyHref({ scope, key }: IdempotencyKey): string {
  return href("keys", undefined, { scope, key });
}

const COLUMNS: Column<IdempotencyKey>[] = [
  {
    title: "Key",
    cell: (one) => (
      <a class="mono" href={keyHref(one)}>
        {one.key}
      </a>
    ),
  },
  { title: "Scope", cell: ({ scope }) => <span class="mono">{scope}</span> },
  { title: "State", cell: ({ state }) => <StateBadge state={state} /> },
  { title: "Changed", align: "right", cell: (one) => <Time ms={one.changed_at_ms} /> },
];

const VIEWS = [
  { value: "", label: "Unknown or running" },
  { value: "unknown", label: "Unknown" },
  { value: "running", label: "Running" },
  { value: "all", label: "All" },
];

const DESCRIPTIONS: Record<string, string> = {
  unknown: "The answer was lost, so the work may be done, half done or not begun.",
  running: "If its worker dies, a key becomes unknown when its lease ends.",
};

function Keys({ state, title, none }: { state: string; title: string; none: string }) {
  const { query } = useRoute();
  const after = query.state === state ? query.after : undefined;
  const { prefix, scope } = query;
  const live = useLive<KeyPage>("v1/keys", {
    state: state !== "all" && state,
    prefix,
    scope,
    after,
    limit: 50,
  });
  const next = live.data?.next;
  // A page can be empty although later ones are not.
  const isWhole = next === undefined && after === undefined;
  const nothing = !isWhole ? "No such key on this page" : prefix || scope ? "No key matches" : none;
  return (
    <Card flush title={title} description={DESCRIPTIONS[state]}>
      <div class="keys-list">
        <Loaded live={live}>
          {({ keys }) => (
            <Table
              label={title}
              columns={COLUMNS}
              rows={keys}
              rowKey={keyHref}
              rowHref={keyHref}
              empty={<Empty icon="key" title={nothing} />}
            />
          )}
        </Loaded>
      </div>
      <Pager after={after} next={next} onPage={(to) => setQuery({ state, after: to })} />
    </Card>
  );
}

export function KeysPage() {
  const { scope, key, prefix, state = "" } = useRoute().query;
  if (scope && key) return <OneKey scope={scope} name={key} />;
  const narrow = (part: string) => (value: string) => setQuery({ [part]: value, after: undefined });
  const shows = (one: string) => state === "" || state === one;
  return (
    <>
      <PageHeader
        title="Keys"
        description="Requests with an idempotency key, the last changed first."
      />
      <div class="toolbar">
        <Segments label="State" value={state} options={VIEWS} onChange={narrow("state")} />
        <FilterInput label="Key begins with" value={prefix} onChange={narrow("prefix")} />
        <FilterInput label="Scope begins with" value={scope} onChange={narrow("scope")} />
      </div>
      {shows("unknown") && <Keys state="unknown" title="Unknown" none="No key is unknown" />}
      {shows("running") && <Keys state="running" title="Running" none="No request is running" />}
      {!shows("unknown") && !shows("running") && (
        <Keys state={state} title="Keys" none="No key is kept" />
      )}
    </>
  );
}
