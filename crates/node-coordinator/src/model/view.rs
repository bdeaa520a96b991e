//! Converts the state of a transaction's machine into the types of the API. The core and the API
//! have separate types, so that a change of the core cannot change the wire format. This file
//! builds the view of a whole transaction from its recorded state (`Known`) and its state in memory
//! (`Live`), and the submodules add branches, timeline and details. The handlers in `api` call it
//! for their responses.

mod branch;
pub(crate) mod details;
mod items;
mod later;
pub(crate) mod rules;
pub(crate) mod stuck;
mod timeline;
mod values;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use handfast_core::{
    id::{BranchId, Cluster, RunId},
    limits::REASON_BYTES_MAX,
    plan::Plan,
    protocol::{Algorithm, Protocol},
    transaction::{
        AckWhen, Answer, BranchState, Decision, Index, Known, Live, Reason, Saved, Voting,
    },
    work::{Param, Rows},
};
use handfast_log::Entry;
use handfast_node_base::problem::codes;
use handfast_wire as wire;

use super::{
    functions::{EXCEPTION_BYTES_MAX, first_line, is_in_workers},
    replies::{SERVICE_REFUSED, refusal_text},
    requests::Rejected,
};
pub(crate) use branch::add_calls;
pub(crate) use later::later;
pub(crate) use timeline::{add_attempts, add_timeline, dry_record};
pub(crate) use values::add_values;

/// A transaction of which only the gid is known here. It may not exist.
pub(crate) fn unknown(gid: &str) -> wire::Transaction {
    bare(gid, wire::Outcome::Unknown, wire::State::Preparing)
}

/// A transaction that is in the log, and whose state is not known here.
pub(crate) fn recorded(gid: &str) -> wire::Transaction {
    bare(gid, wire::Outcome::Unknown, wire::State::Running)
}

/// A transaction that waits for its turn. Its branches have no ids yet.
pub(crate) fn queued(
    gid: &str,
    QueuedTransaction { branches, waits_for }: QueuedTransaction,
) -> wire::Transaction {
    let blocked = waits_for.as_ref().map(|(at, _)| usize::from(*at));
    let branch = |(at, (name, resource)): (usize, &(String, String))| {
        let state = if blocked == Some(at) { BranchState::Working } else { BranchState::Waiting };
        branch::bare(name, resource, String::new(), state)
    };
    let mut view = unknown(gid);
    view.branches = branches.iter().enumerate().map(branch).collect();
    add_turn(&mut view, waits_for);
    view
}

fn bare(gid: &str, outcome: wire::Outcome, state: wire::State) -> wire::Transaction {
    wire::Transaction::new(gid.into(), outcome, state)
}

/// The statements of the session branch with this id.
pub(crate) fn session(id: String, sql: handfast_participants::SessionSql) -> wire::Session {
    let mut session = wire::Session::default();
    (session.id, session.database) = (id, sql.database.into());
    (session.begin, session.prepare, session.rollback) = (sql.begin, sql.prepare, sql.rollback);
    (session.close, session.reset, session.commit) = (sql.close, sql.reset, sql.commit);
    session
}

/// Converts the machine's answer.
pub(crate) fn answered(
    gid: &str,
    answer: Answer,
    ack: AckWhen,
) -> Result<wire::Transaction, Rejected> {
    use wire::{Outcome, State};
    match answer {
        Answer::Committed => {
            let state = match ack {
                AckWhen::Decided | AckWhen::PreparedApplied => State::Committing,
                AckWhen::Applied => State::Committed,
            };
            Ok(bare(gid, Outcome::Committed, state))
        }
        Answer::Aborted(reason) => {
            let mut transaction = bare(gid, Outcome::Aborted, State::Aborting);
            transaction.reason = Some(abort_reason(&reason));
            Ok(transaction)
        }
        Answer::Held => Ok(bare(gid, Outcome::Unknown, State::Held)),
        // Some branch ended against the decision, so neither "committed" nor "aborted" is true.
        Answer::Mixed => Ok(bare(gid, Outcome::Unknown, State::Mixed)),
        Answer::OtherContent => Err(Rejected::OtherContent),
        Answer::NotOwner => Err(Rejected::NotOwner),
        Answer::RepeatedCall => Err(Rejected::RepeatedCall),
        Answer::Busy => Err(Rejected::Busy),
        Answer::NoSuchTransaction => Err(Rejected::NoSuchTransaction),
        Answer::NoSuchBranch => Err(Rejected::NoSuchBranch),
        Answer::WrongState(why) => {
            Err(Rejected::WrongState(match serde_json::from_value::<State>(why.into()) {
                Ok(_) => format!("not possible in state `{why}`"),
                Err(_) => format!("not possible: {why}"),
            }))
        }
        Answer::EndsByItself => Err(Rejected::EndsByItself),
        Answer::CallUnderWay => Err(Rejected::CallUnderWay),
        Answer::Stuck => {
            let mut view = unknown(gid);
            view.stuck = true;
            Ok(view)
        }
        Answer::TooLate(why) => Err(Rejected::WrongState(format!("too late: {why}"))),
        Answer::UnknownSignal(_) => Err(Rejected::NoSuchBranch),
        Answer::Added
        | Answer::Receipt { .. }
        | Answer::Waiting
        | Answer::Done(_)
        | Answer::Taken
        | Answer::InquiryCommit
        | Answer::InquiryAbort
        | Answer::InquiryPending => Ok(recorded(gid)),
    }
}

/// The reason of an abort, as the API shows it.
pub fn abort_reason(reason: &Reason) -> wire::AbortReason {
    wire::AbortReason {
        branch: reason.branch.clone(),
        code: reason.refusal.code.clone(),
        message: message(reason),
        cure: None,
        body: refusal_body(reason),
        retryable: reason.refusal.cause.retryable(),
    }
}

/// The answer of a service that refused, if there was one.
fn refusal_body(reason: &Reason) -> Option<serde_json::Value> {
    let refused = reason.refusal.code == SERVICE_REFUSED;
    serde_json::from_str(refused.then_some(&reason.refusal.message)?).ok()
}

/// The reason of an abort as text, not too long.
fn message(reason: &Reason) -> String {
    // Its last answer may be an exception with its stack.
    let is_given_up = reason.refusal.code == codes::STEP_TIMEOUT.name;
    let bytes_max = REASON_BYTES_MAX + if is_given_up { EXCEPTION_BYTES_MAX } else { 0 };
    shortened(refusal_text(&reason.refusal.code, &reason.refusal.message), bytes_max)
}

/// The beginning of the reason of an abort, for a list. `entries` are the records of its run.
pub fn reason_in_brief(reason: &Reason, entries: &[Entry]) -> String {
    let has_function = |it: Known| (0..).take(it.branches.len()).any(|at| is_in_workers(&it, at));
    let whole = message(reason);
    let has_stack = whole.contains('\n') && stuck::saved(entries).known.is_some_and(has_function);
    shortened(if has_stack { first_line(&whole).into() } else { whole }, 256)
}

/// Cuts a text to `bytes_max` bytes. An ellipsis at its end shows the cut.
pub(crate) fn shortened(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max - '…'.len_utf8()));
        text.push('…');
    }
    text
}

/// The fingerprint of the request that began the transaction, if it began.
pub(crate) fn fingerprint<'a>(saved: &'a Saved, live: &'a Live) -> Option<&'a str> {
    let known = saved.known.as_ref().map(|known| &known.fingerprint);
    known.or(live.voting.as_ref().map(|voting| &voting.fingerprint)).map(String::as_str)
}

/// The plan of the transaction, if it began with one.
pub(crate) fn plan<'a>(saved: &'a Saved, live: &'a Live) -> Option<&'a Plan> {
    let recorded = saved.known.as_ref().and_then(|known| known.plan.as_deref());
    recorded.or_else(|| live.voting.as_ref()?.plan.as_deref())
}

/// The name of a run's saga, without its version.
pub(crate) fn saga_name(known: &Known) -> Option<&str> {
    known.saga().map(|saga| saga.rsplit_once('@').map_or(saga, |(name, _)| name))
}

/// The run of the transaction, if it began.
pub(crate) fn run(saved: &Saved, live: &Live) -> Option<RunId> {
    let known = saved.known.as_ref().map(|known| known.run);
    known.or(live.voting.as_ref().map(|voting| voting.run))
}

/// The API's view of a transaction; `None` if its machine knows nothing.
pub(crate) fn transaction(
    gid: &str,
    cluster: &Cluster,
    saved: &Saved,
    live: &Live,
) -> Option<wire::Transaction> {
    let id = |run: RunId, index: usize| {
        let index = Index::try_from(index).unwrap_or(Index::MAX);
        BranchId { cluster: cluster.clone(), run, index }.to_string()
    };
    match (&saved.known, &live.voting) {
        (Some(known), _) => {
            let held = live.voting.as_ref().is_some_and(|voting| voting.is_held());
            let state = if held { wire::State::Held } else { state(known.state()) };
            let mut view = bare(gid, outcome(known), state);
            view.asking = asking(known, live);
            view.decide = decide(known.protocol.as_ref());
            view.saga = known.saga().map(String::from);
            view.joinable = known.plan.as_ref().is_some_and(|plan| plan.terms.is_joinable());
            if let Some(Decision::Abort(reason)) = &known.decision {
                view.reason = Some(abort_reason(reason));
            }
            view.erased = known.is_erased();
            // How each has ended is erased. They matter again if a later finding needs an operator.
            let is_shown = !known.is_erased() || !known.finished;
            let branches = (0..).take(known.branches.len()).filter(|_| is_shown);
            view.branches = branches
                .map(|at| branch::known(known, live, at, id(known.run, usize::from(at))))
                .collect();
            view.stuck = is_stuck(known, &view.branches);
            view.queued = rules::queued_run(known);
            if known.has_rules() {
                view.waiting = rules::waiting(known);
                view.past_no_return = known.is_past_no_return();
            }
            Some(view)
        }
        (None, Some(voting)) => {
            let mut view = bare(gid, wire::Outcome::Unknown, voting_state(voting));
            view.decide = decide(voting.protocol.as_ref());
            let branches = voting.branches.iter().enumerate();
            view.branches = branches
                .map(|(index, voter)| branch::voting(voter, id(voting.run, index)))
                .collect();
            Some(view)
        }
        (None, None) => None,
    }
}

/// Whether the transaction waits for an operator. It does not while its stuck branches are retried.
fn is_stuck(known: &Known, branches: &[wire::BranchView]) -> bool {
    use wire::BranchState::{Heuristic, Stuck};
    let waits = |branch: &wire::BranchView| matches!(branch.state, Heuristic | Stuck);
    let is_asking = known.decision.is_none() && known.ask_stuck.is_some();
    known.is_stuck() && (is_asking || branches.iter().any(waits))
}

/// The progress of asking whether the caller's local transaction committed, once that has begun.
fn asking(known: &Known, live: &Live) -> Option<wire::Asking> {
    let is_open = live.voting.as_ref().is_some_and(|voting| voting.open);
    let plan = known.plan.as_ref().filter(|_| is_open && live.asks > 0)?;
    Some(wire::Asking {
        resource: plan.terms.ask.as_ref()?.resource.clone(),
        attempts: live.asks,
        last_answer: live.ask_answer.clone().or(known.ask_stuck.clone()),
        next_attempt_at_ms: None,
    })
}

fn decide(protocol: Option<&Protocol>) -> wire::Decide {
    match protocol.map(|protocol| protocol.algorithm) {
        None => wire::Decide::Log,
        Some(Algorithm::ThreePhase) => wire::Decide::ThreePhase,
        Some(Algorithm::Paxos) => wire::Decide::Paxos,
    }
}

fn outcome(known: &Known) -> wire::Outcome {
    match &known.decision {
        _ if known.is_mixed() => wire::Outcome::Unknown,
        Some(Decision::Commit) => wire::Outcome::Committed,
        Some(Decision::Abort(_)) => wire::Outcome::Aborted,
        None => wire::Outcome::Unknown,
    }
}

/// The end of a state's name in the log, if the run only waits.
pub(crate) const WAITING: &str = "-waiting";

/// The API's state for a name from [`Known::state`], or from the log.
pub(crate) fn state(name: &str) -> wire::State {
    match name.strip_suffix(WAITING).unwrap_or(name) {
        "deciding" => wire::State::Deciding,
        "committing" => wire::State::Committing,
        "aborting" => wire::State::Aborting,
        "committed" => wire::State::Committed,
        "aborted" => wire::State::Aborted,
        "mixed" => wire::State::Mixed,
        "running" | "queued" => wire::State::Running,
        _ => wire::State::Preparing,
    }
}

pub(crate) fn voting_state(voting: &Voting) -> wire::State {
    match voting.is_held() {
        true => wire::State::Held,
        false => wire::State::Preparing,
    }
}

/// One finding of a check.
pub fn finding(finding: handfast_participants::Finding) -> wire::Finding {
    use handfast_participants::Level;
    wire::Finding {
        level: match finding.level {
            Level::Ok => wire::FindingLevel::Ok,
            Level::Warning => wire::FindingLevel::Warning,
            Level::Error => wire::FindingLevel::Error,
        },
        code: finding.code.into(),
        message: finding.message,
        cure: finding.cure,
    }
}

/// Rows that a branch returned.
pub(crate) fn result_set(rows: Rows) -> wire::ResultSet {
    let values = |row: Vec<Param>| row.into_iter().map(value).collect();
    wire::ResultSet { columns: rows.columns, rows: rows.rows.into_iter().map(values).collect() }
}

/// A SQL parameter or a column's value, as JSON in the API.
pub fn value(param: Param) -> serde_json::Value {
    match param {
        Param::Null => serde_json::Value::Null,
        Param::Bool(truth) => truth.into(),
        Param::Int(number) => number.into(),
        Param::Real(real) => f64::from(real).into(),
        Param::Text(text) | Param::Output(text) => text.into(),
        Param::Bytes(bytes) => serde_json::json!({ "bytes": BASE64.encode(&bytes) }),
        Param::List(items) => items.into_iter().map(value).collect(),
    }
}

/// A transaction that waits in the admission queue, as far as its view needs it.
pub(crate) struct QueuedTransaction {
    /// The name and the resource of each branch, if it has no run yet.
    pub(crate) branches: Vec<(String, String)>,
    /// The branch that has to wait, and for what.
    pub(crate) waits_for: Option<(Index, String)>,
}

/// Adds what a transaction waits for in the queue, to the branch that has to wait.
pub(crate) fn add_turn(view: &mut wire::Transaction, waits_for: Option<(Index, String)>) {
    if let Some((at, others)) = waits_for
        && let Some(branch) = view.branches.get_mut(usize::from(at))
    {
        branch.waits_for = Some(others);
    }
}
