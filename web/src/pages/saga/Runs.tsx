/** Where the runs of one version are, and where they fail. */
import type {
  Branch,
  BranchRuns,
  Live,
  RunFailure,
  RunsWindow,
  SagaDefinition,
  SagaRuns,
  SomeRuns,
  VersionRuns,
} from "../../api";
import { isOnAbort } from "../../api/calls";
import { href } from "../../router";
import {
  Badge,
  Card,
  type Column,
  count,
  Empty,
  ErrorState,
  Loading,
  Notice,
  plural,
  Stat,
  Table,
  Time,
} from "../../ui";
import { Graph } from "../../ui/Graph";
import { orderOf, targetLine, termsOf } from "./branches";
import { FailingSteps } from "./FailingSteps";
import { PendingStarts } from "./PendingStarts";
import { share, totals } from "./totals";

/** The height of a box without counts, and of each count. */
const HEAD_PX = 60;
const LINE_PX = 26;

/** How the open runs at a branch are shown, and the state that lists them. */
const DOINGS = [
  { key: "stuck", word: "Stuck", tone: "danger", icon: "warning", state: "stuck" },
  { key: "undoing", word: "Undoing", tone: "decided", icon: "undo", state: "aborting" },
  { key: "doing", word: "Doing", tone: "info", icon: "clock", state: "open" },
  { key: "waiting", word: "Waiting", tone: "info", icon: "pause", state: "waiting" },
] as const;

/** The runs that are at one branch in the same way. */
interface Place {
  branch: Branch;
  doing: (typeof DOINGS)[number];
  runs: SomeRuns;
}

function placesAt(branch: Branch, at?: BranchRuns): Place[] {
  return DOINGS.flatMap((doing) => {
    const runs = at?.[doing.key];
    return runs?.count ? [{ branch, doing, runs }] : [];
  });
}

/** The filter for the runs of one version. */
const versionOf = ({ name, version }: SagaDefinition): string => `${name}@${version}`;

function listOf(saga: string, state: string, resource?: string): string {
  if (state === "waiting") return href("transactions", "", { saga, waiting: "true" });
  return href("transactions", "", { saga, state, resource });
}

/** Only stuck runs can be listed by where they are; the others by their state. */
function listAt(saga: string, { branch, doing }: Place): string {
  return listOf(saga, doing.state, doing.key === "stuck" ? branch.resource : undefined);
}

function Gids({ runs, list }: { runs: SomeRuns; list: string }) {
  const gids = runs.gids ?? [];
  return (
    <div class="saga-gids">
      {gids.map((gid) => (
        <a key={gid} class="mono" href={href("transactions", gid)}>
          {gid}
        </a>
      ))}
      {runs.count > gids.length && <a href={list}>and {count(runs.count - gids.length)} more</a>}
    </div>
  );
}

function Box({
  saga,
  branch,
  places,
  failed,
}: {
  saga: string;
  branch: Branch;
  places: Place[];
  failed: number;
}) {
  const terms = termsOf(branch);
  return (
    <div class="saga-box">
      <strong class="truncate" title={branch.name}>
        {branch.name}
      </strong>
      <span
        class="muted small truncate"
        title={[branch.resource, ...terms].filter(Boolean).join(" · ")}
      >
        {[targetLine(branch), ...terms].filter(Boolean).join(" · ")}
      </span>
      <div class="saga-counts">
        {places.map((place) => {
          const { doing, runs } = place;
          const only = runs.count === 1 ? runs.gids?.[0] : undefined;
          return (
            <a key={doing.key} href={only ? href("transactions", only) : listAt(saga, place)}>
              <Badge tone={doing.tone} icon={doing.icon}>
                {count(runs.count)} {doing.key}
              </Badge>
            </a>
          );
        })}
        {failed > 0 && (
          <Badge tone="neutral" icon="cross">
            {count(failed)} failed here
          </Badge>
        )}
      </div>
    </div>
  );
}

function Drawing({ definition, runs }: { definition: SagaDefinition; runs?: VersionRuns }) {
  const order = orderOf(definition.branches);
  const boxes = definition.branches.map((branch, at) => {
    const places = placesAt(branch, runs?.branches[at]);
    const here = runs?.failures.filter((failure) => failure.branch === branch.name) ?? [];
    const failed = here.reduce((sum, failure) => sum + failure.runs.count, 0);
    return {
      id: branch.name,
      lines: places.length + Math.min(failed, 1),
      after: order.get(branch.name) ?? [],
      dashed: isOnAbort(branch),
      class: places[0] && `saga-busy tone-${places[0].doing.tone}`,
      content: <Box saga={versionOf(definition)} branch={branch} places={places} failed={failed} />,
    };
  });
  const height = HEAD_PX + LINE_PX * Math.max(1, ...boxes.map(({ lines }) => lines));
  return <Graph label="Branches" nodes={boxes} width={152} height={height} />;
}

function Figures({ saga, runs }: { saga: string; runs: VersionRuns }) {
  const { decided } = totals([runs]);
  const part = (some: number) =>
    decided > 0
      ? `${share(some, decided)} of ${plural(decided, "decided run")}`
      : "no decided runs";
  return (
    <div class="stats">
      <Stat label="Open" value={count(runs.open)} hint="not finished" href={listOf(saga, "open")} />
      {!!runs.waiting && (
        <Stat
          label="Waiting"
          value={count(runs.waiting)}
          hint="of the open runs"
          href={listOf(saga, "waiting")}
        />
      )}
      <Stat
        label="Stuck"
        value={count(runs.stuck)}
        hint="wait for a person"
        tone={runs.stuck > 0 ? "danger" : undefined}
        href={listOf(saga, "stuck")}
      />
      <Stat
        label="Decided to commit"
        value={count(runs.committed)}
        hint={part(runs.committed)}
        href={listOf(saga, "committed")}
      />
      <Stat
        label="Decided to abort"
        value={count(runs.aborted)}
        hint={part(runs.aborted)}
        href={listOf(saga, "aborted")}
      />
      {runs.mixed > 0 && (
        <Stat
          label="Mixed"
          value={count(runs.mixed)}
          hint="ended against the decision"
          tone="danger"
          href={listOf(saga, "mixed")}
        />
      )}
    </div>
  );
}

function OpenRuns({ definition, runs }: { definition: SagaDefinition; runs: VersionRuns }) {
  const places = definition.branches.flatMap((branch, at) => placesAt(branch, runs.branches[at]));
  places.sort((one, other) => DOINGS.indexOf(one.doing) - DOINGS.indexOf(other.doing));
  if (places.length === 0) return null;
  const columns: Column<Place>[] = [
    { title: "Branch", cell: ({ branch }) => <span class="mono">{branch.name}</span> },
    {
      title: "Now",
      cell: ({ doing }) => (
        <Badge tone={doing.tone} icon={doing.icon}>
          {doing.word}
        </Badge>
      ),
    },
    { title: "Runs", align: "right", cell: (place) => count(place.runs.count) },
    {
      title: "Which",
      cell: (place) => <Gids runs={place.runs} list={listAt(versionOf(definition), place)} />,
    },
  ];
  return (
    <Card
      title="Open runs"
      description="A run with parallel branches counts at each of them."
      flush
    >
      <Table
        label="Open runs"
        columns={columns}
        rows={places}
        rowKey={({ branch, doing }) => `${branch.name} ${doing.key}`}
      />
    </Card>
  );
}

function Failures({ saga, runs, window }: { saga: string; runs: VersionRuns; window: RunsWindow }) {
  const { decided } = totals([runs]);
  const columns: Column<RunFailure>[] = [
    {
      title: "Branch",
      cell: ({ branch }) =>
        branch ? <span class="mono">{branch}</span> : <span class="muted">whole run</span>,
    },
    {
      title: "Why",
      cell: ({ code, message }) => (
        <div class="saga-why">
          <code>{code}</code>
          <span class="muted small">{message}</span>
        </div>
      ),
    },
    {
      title: "Runs",
      align: "right",
      cell: (failure) => (
        <span class="nowrap">
          {count(failure.runs.count)}{" "}
          <span class="muted">({share(failure.runs.count, decided)})</span>
        </span>
      ),
    },
    {
      title: "Newest",
      cell: (failure) => <Gids runs={failure.runs} list={listOf(saga, "aborted")} />,
    },
  ];
  const which = `${window.complete ? "all" : "the last"} ${plural(window.runs, "decided run")}`;
  const description =
    window.since_ms === undefined ? (
      `The node found no decided run${window.complete ? "" : " in the newest part of its log"}.`
    ) : (
      <>
        From {which} of this saga in any version. The oldest changed <Time ms={window.since_ms} />.
      </>
    );
  const empty = (
    <Empty
      icon={decided > 0 ? "check" : "inbox"}
      title={decided > 0 ? "None of these runs was aborted" : "No decided runs of this version"}
    />
  );
  return (
    <Card title="Where runs fail" description={description} flush>
      <Table
        label="Where runs fail"
        columns={columns}
        rows={runs.failures}
        rowKey={({ branch, code }) => `${branch} ${code}`}
        empty={empty}
      />
    </Card>
  );
}

/** Stuck runs of other versions would otherwise be overlooked. */
function OtherVersions({ all, shown }: { all: SagaRuns; shown: number }) {
  const others = all.versions.filter((one) => one.version !== shown && one.open > 0);
  if (others.length === 0) return null;
  return (
    <Notice
      tone={totals(others).stuck > 0 ? "danger" : "info"}
      title="Other versions have open runs"
    >
      <div class="saga-gids">
        {others.map(({ version, open, stuck }) => (
          <a key={version} href={href("sagas", all.name, { version })}>
            Version {version}: {count(open)} open{stuck > 0 && `, ${count(stuck)} stuck`}
          </a>
        ))}
      </div>
    </Notice>
  );
}

/** The drawing of a version with its counts, and the runs behind them. */
export function Runs({ definition, live }: { definition: SagaDefinition; live: Live<SagaRuns> }) {
  const { name, version } = definition;
  const runs = live.data?.versions.find((one) => one.version === version);
  const but = definition.branches.some(isOnAbort) ? ", except the dashed ones: after an abort" : "";
  return (
    <>
      {!runs && (
        <Card flush>
          {live.error ? <ErrorState error={live.error} onRetry={live.refresh} /> : <Loading />}
        </Card>
      )}
      {live.data?.unchecked && (
        <Notice tone="warn" title="These counts may be too low">
          Not counted: {live.data.unchecked.join("; ")}.
        </Notice>
      )}
      {live.data && <OtherVersions all={live.data} shown={version} />}
      {live.data && <PendingStarts all={live.data} />}
      {runs && <Figures saga={versionOf(definition)} runs={runs} />}
      <Card
        title="Branches"
        description={`Deliveries are made after the decision to commit${but}.`}
        flush
        actions={<a href={href("transactions", "", { saga: name })}>All runs</a>}
      >
        <Drawing definition={definition} runs={runs} />
      </Card>
      <FailingSteps steps={live.data?.failing_steps?.filter((one) => one.version === version)} />
      {runs && <OpenRuns definition={definition} runs={runs} />}
      {runs && live.data && (
        <Failures saga={versionOf(definition)} runs={runs} window={live.data.window} />
      )}
    </>
  );
}
