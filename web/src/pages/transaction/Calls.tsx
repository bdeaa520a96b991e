// The calls of a branch. They say what is or would be sent, not that it was.

import { type BranchView, type CallView, destinationOf, type Transaction } from "../../api";
import { Badge, Code, Json, ruleLines } from "../../ui";
import { curlOf } from "./curl";
import { dueVerb, isFunction, outboxOf, shownIndex, startedSaga } from "./facts";

interface Props {
  tx: Transaction;
  branch: BranchView;
  call: CallView;
}

/** How the node stores a poll that names no call. */
const locationPoll = ({ name }: BranchView) => `GET {{response(outputs['${name}']).location}}`;

function ByHand({ tx, branch, call }: Props) {
  // Any other call would be repeated, or go against the decision.
  if (!call.sent || call.sql || dueVerb(tx, branch) !== call.verb) return null;
  const isInsideNode = startedSaga(branch) || outboxOf(branch);
  if (destinationOf(call) !== undefined || isFunction(branch) || isInsideNode) return null;
  return (
    <details>
      <summary>Send the {call.verb} by hand</summary>
      <Code block text={curlOf(tx.gid, branch, call, call.sent)} />
      <p class="muted small">
        Set the variables, and add the credentials of {branch.resource}. Handfast does not learn of
        your call: afterwards, retry or resolve the branch.
      </p>
    </details>
  );
}

function Call({ tx, branch, call }: Props) {
  const { verb, sent, missing, headers, body, sql } = call;
  const to = destinationOf(sent ?? call);
  const isOfLocation = verb === "poll" && call.call === locationPoll(branch);
  const index = shownIndex(branch);
  return (
    <div class="tx-request">
      <div class="row">
        <h3>{verb}</h3>
        {dueVerb(tx, branch) === verb && <Badge tone="info">Due</Badge>}
        {sent && index !== undefined && <span class="muted small">of item {index}</span>}
        {!sent && !isOfLocation && <span class="muted small">as stored, without values</span>}
      </div>
      {isOfLocation ? (
        <p>A GET of the Location in the response to the do</p>
      ) : to === undefined ? (
        <Code block text={sql?.join(";\n") ?? sent?.call ?? call.call} />
      ) : (
        <p>
          A message to <Code text={to} /> at {branch.resource}
        </p>
      )}
      {sent?.params && <Json value={sent.params} />}
      {sent?.body !== undefined && <Code block text={sent.body} />}
      {!sent && body !== undefined && <Json value={body} />}
      {missing && <p class="muted small">{missing}</p>}
      {headers && to === undefined && (
        <p class="muted small">Headers, whose values are hidden: {headers.join(", ")}</p>
      )}
      {call.responses && (
        <ul class="tx-rules small" aria-label={`Rules for the responses to the ${verb}`}>
          {ruleLines(call.responses).map((line) => (
            <li key={line}>
              <code>{line}</code>
            </li>
          ))}
        </ul>
      )}
      <ByHand tx={tx} branch={branch} call={call} />
    </div>
  );
}

export function Calls({ tx, branch }: Omit<Props, "call">) {
  if (!branch.calls) return null;
  return (
    <div class="stack">
      {branch.calls.map((call) => (
        <Call key={call.verb} tx={tx} branch={branch} call={call} />
      ))}
    </div>
  );
}
