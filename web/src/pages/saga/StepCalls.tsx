/** The limit of each step, and the suspensions that hold its calls back. */
import { findSuspension, SuspensionButton, useCanSuspend } from "../../actions";
import {
  type Branch,
  path,
  type Saga,
  type SagaDefinition,
  type Suspension,
  useLive,
} from "../../api";
import { Card, type Column, count, StateBadge, Table } from "../../ui";

/** Only steps and deliveries make calls that can wait. */
export const hasAction = (branch: Branch): boolean => (branch.do ?? branch.message) !== undefined;

function limitLine({ defaults }: SagaDefinition, step: string): string {
  const { concurrency, rate } = defaults?.steps?.[step]?.limit ?? {};
  const parts = [
    concurrency && `${count(concurrency)} at once`,
    // A rate without a unit is for a second.
    rate && (rate.includes("/") ? rate : `${rate}/s`),
  ];
  return parts.filter(Boolean).join(" · ") || "None";
}

function CallState(props: { saga: string; branch: Branch; suspensions: Suspension[] }) {
  const { saga, branch, suspensions } = props;
  const labels = [
    findSuspension(suspensions, { saga, step: branch.name }) && "Step suspended",
    findSuspension(suspensions, { saga }) && "Saga suspended",
    findSuspension(suspensions, { resource: branch.resource }) && "Resource suspended",
  ].filter((label) => label !== undefined);
  // A token with a scope may not see the suspension of the step's resource.
  if (labels.length === 0) return <span class="muted">–</span>;
  return (
    <div class="row">
      {labels.map((label) => (
        <StateBadge key={label} state="suspended" label={label} />
      ))}
    </div>
  );
}

interface Props {
  definition: SagaDefinition;
  /** The highest version that is not withdrawn, once it is known. */
  latestVersion?: number;
  /** Absent until the node has answered. */
  suspensions?: Suspension[];
}

/** A row for each step and delivery of this version. */
export function StepCalls({ definition, latestVersion, suspensions }: Props) {
  const { name: saga, version } = definition;
  const canSuspend = useCanSuspend();
  // A limit can change without a new version, and the latest version decides for all.
  const latest = useLive<Saga>(
    latestVersion === undefined ? null : path`v1/sagas/${saga}`,
    { version: latestVersion },
    { everyMs: 5000 },
  ).data?.definition;
  const steps = definition.branches.filter(hasAction);
  if (steps.length === 0) return null;
  const limitOf = ({ name }: Branch) => {
    if (latest?.branches.some((one) => one.name === name)) return limitLine(latest, name);
    const line = limitLine(definition, name);
    return latestVersion === version ? line : `${line} in version ${version}`;
  };
  const columns: Column<Branch>[] = [
    { title: "Step", cell: ({ name }) => <span class="mono">{name}</span> },
    { title: "Limit", cell: limitOf },
    {
      title: "Suspension",
      cell: (branch) =>
        suspensions ? (
          <CallState saga={saga} branch={branch} suspensions={suspensions} />
        ) : (
          <StateBadge state="unknown" />
        ),
    },
  ];
  if (canSuspend && suspensions) {
    columns.push({
      title: "",
      align: "right",
      cell: ({ name }) => (
        <SuspensionButton target={{ saga, step: name }} suspensions={suspensions} />
      ),
    });
  }
  return (
    <Card
      title="Limits and suspensions"
      description="They apply to all versions. The highest version that has a step sets its limit."
      flush
    >
      <Table
        label="Limits and suspensions"
        columns={columns}
        rows={steps}
        rowKey={({ name }) => name}
      />
    </Card>
  );
}
