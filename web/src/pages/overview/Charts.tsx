import type { Overview } from "../../api";
import { Card, count, duration, Empty } from "../../ui";
import { Chart } from "./Chart";
import { HOUR_MS } from "./history";

/** A young node has shorter charts, so that its lines can be seen. */
const SPANS_MS = [2, 10, 30].map((minutes) => minutes * 60_000);

/** The last hour: how much was done, how quickly, and what was left. */
export function Charts({ overview: { samples, sample_ms } }: { overview: Overview }) {
  const [first, last] = [samples[0], samples.at(-1)];
  if (!first || !last) {
    return (
      <Card title="The last hour">
        <Empty title="No samples yet" icon="pulse">
          The node has just started. It takes one every {duration(sample_ms)}.
        </Empty>
      </Card>
    );
  }
  const span = SPANS_MS.find((span) => span >= last.at_ms - first.at_ms) ?? HOUR_MS;
  const frame = { samples, span, end: last.at_ms };
  const seconds = sample_ms / 1000;
  return (
    <div class="overview-charts">
      <Chart
        {...frame}
        title="Applied each second"
        format={count}
        series={[
          { name: "Committed", tone: "ok", value: (one) => one.committed / seconds },
          { name: "Aborted", tone: "neutral", value: (one) => one.aborted / seconds },
        ]}
      />
      <Chart
        {...frame}
        title="Time until the decision, estimated"
        format={duration}
        series={[
          { name: "Median", tone: "decided", value: (one) => one.latency?.p50_ms },
          { name: "99th percentile", tone: "neutral", value: (one) => one.latency?.p99_ms },
        ]}
      />
      <Chart
        {...frame}
        title="Not finished"
        format={count}
        series={[
          { name: "Open", tone: "info", value: (one) => one.open },
          { name: "Stuck", tone: "danger", value: (one) => one.stuck },
        ]}
      />
    </div>
  );
}
