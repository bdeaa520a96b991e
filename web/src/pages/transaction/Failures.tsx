// The last failure of each call, which the node keeps for as long as the transaction.

import { useState } from "preact/hooks";
import type { StepFailure, Transaction } from "../../api";
import { Badge, Button, Card, Code, plural, Time } from "../../ui";
import { bareAnswer, callName } from "./facts";
import { LongText } from "./LongText";

const SHOWN_AT_FIRST = 4;

function Failure({ failure }: { failure: StepFailure }) {
  const { failed_attempts, at_ms, worker, resource, message, stack, is_current } = failure;
  return (
    <li>
      <div class="row">
        <strong>{callName(failure)}</strong>
        {is_current && (
          <Badge tone="warn" icon="warning">
            Failing
          </Badge>
        )}
        <span class="muted">
          failed {plural(failed_attempts, "time")}; last: <Time ms={at_ms} />,{" "}
          {worker ? `in the worker ${worker}` : `at ${resource}`}
        </span>
      </div>
      <LongText text={bareAnswer(message)} />
      {stack && <Code block text={stack} />}
    </li>
  );
}

export function Failures({ tx }: { tx: Transaction }) {
  const [isAll, setAll] = useState(false);
  const all = [...(tx.step_failures ?? [])];
  if (all.length === 0) return null;
  all.sort((a, b) => Number(!a.is_current) - Number(!b.is_current));
  const shown = isAll ? all : all.slice(0, SHOWN_AT_FIRST);
  const more = all.length - shown.length;
  return (
    <Card
      title="Failures"
      description="The last failure of each call, also if the call has succeeded since."
      actions={
        more > 0 && (
          <Button small onClick={() => setAll(true)}>
            Show {more} more
          </Button>
        )
      }
    >
      <ul class="tx-failures" aria-label="Failures">
        {shown.map((failure) => (
          <Failure key={`${failure.branch} ${failure.verb}`} failure={failure} />
        ))}
      </ul>
    </Card>
  );
}
