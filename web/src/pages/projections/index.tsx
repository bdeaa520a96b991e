/** The read models, as they last reported their progress. */
import { type ProjectionList, type ProjectionState, useLive } from "../../api";
import {
  Badge,
  Card,
  type Column,
  count,
  duration,
  Empty,
  Loaded,
  Notice,
  PageHeader,
  Table,
} from "../../ui";

/** A projection that runs reports every second. */
const SILENT_AFTER_MS = 10_000;

function keyOf({ name, progress }: ProjectionState): string {
  return `${name} ${progress.version}`;
}

function Standing({ of: { progress, lag, silent_ms } }: { of: ProjectionState }) {
  const percent = Math.floor((100 * progress.position) / Math.max(progress.position + lag, 1));
  const isSilent = silent_ms > SILENT_AFTER_MS;
  const isFailing = progress.error !== undefined;
  return (
    <span class="row">
      {progress.live ? (
        <Badge tone={isSilent || isFailing ? undefined : "ok"} title="Readers see this version.">
          Live
        </Badge>
      ) : (
        <Badge tone="info" title="Readers do not see this version yet.">
          Building, {percent}%
        </Badge>
      )}
      {isFailing && <Badge tone="danger">Failing</Badge>}
      {isSilent && (
        <Badge tone="warn" title="It has stopped reporting. Check that its program runs.">
          Silent
        </Badge>
      )}
    </span>
  );
}

const COLUMNS: Column<ProjectionState>[] = [
  { title: "Projection", cell: ({ name }) => <span class="mono">{name}</span> },
  { title: "Version", cell: ({ progress }) => progress.version },
  { title: "State", cell: (projection) => <Standing of={projection} /> },
  {
    title: "Position",
    align: "right",
    optional: true,
    cell: ({ progress }) => count(progress.position),
  },
  { title: "Lag", align: "right", cell: ({ lag }) => count(lag) },
  {
    title: "Behind by",
    align: "right",
    cell: ({ lag, lag_ms }) => (lag === 0 ? "–" : duration(lag_ms)),
  },
  {
    title: "Reported",
    align: "right",
    cell: ({ silent_ms }) => (silent_ms < 1000 ? "now" : `${duration(silent_ms)} ago`),
  },
];

/** `#/projections`. */
export function ProjectionsPage() {
  const live = useLive<ProjectionList>("v1/projections");
  const failing = live.data?.projections.filter(({ progress }) => progress.error !== undefined);
  const empty = (
    <Empty icon="table" title="No projection has reported">
      One appears here when it runs with a token that may write.
    </Empty>
  );
  return (
    <>
      <PageHeader
        title="Projections"
        description="Read models, as they last reported. The lag counts all later events, also those that a projection ignores."
      />
      {failing?.map((one) => (
        <Notice
          key={keyOf(one)}
          tone="danger"
          title={`${one.name}, version ${one.progress.version}, is failing`}
        >
          <p class="mono">{one.progress.error}</p>
          <p>Fix its database or its code. It skips no event.</p>
        </Notice>
      ))}
      <Card flush>
        <Loaded live={live}>
          {({ projections }) => (
            <Table
              label="Projections"
              columns={COLUMNS}
              rows={projections}
              rowKey={keyOf}
              empty={empty}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
