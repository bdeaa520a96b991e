/** The calls that fail most often, also in runs that have committed in the end. */
import type { FailingStep } from "../../api";
import { callName } from "../../api/calls";
import { href } from "../../router";
import { Card, type Column, count, Table, Time } from "../../ui";
import { LongText } from "../transaction/LongText";

const COLUMNS: Column<FailingStep>[] = [
  { title: "Step", cell: (step) => callName(step.last_failure) },
  { title: "Runs", align: "right", cell: (step) => count(step.runs) },
  { title: "Failed attempts", align: "right", cell: (step) => count(step.failed_attempts) },
  { title: "Last failure", cell: (step) => <LongText text={step.last_failure.message} /> },
  {
    title: "In",
    cell: ({ gid }) => (
      <a class="mono" href={href("transactions", gid)}>
        {gid}
      </a>
    ),
  },
  { title: "When", align: "right", cell: (step) => <Time ms={step.last_failure.at_ms} /> },
];

export function FailingSteps({ steps = [] }: { steps?: FailingStep[] }) {
  if (steps.length === 0) return null;
  return (
    <Card title="Failing steps" description="Among the last 200 runs that had a failure." flush>
      <Table
        label="Failing steps"
        columns={COLUMNS}
        rows={steps}
        rowKey={({ last_failure: { branch, verb } }) => `${branch} ${verb}`}
      />
    </Card>
  );
}
