//! The built-in resource `sagas`, through which a transaction starts a saga. Such a *start* is a
//! delivery: it is made after the decision and repeated until it succeeds, so a crash cannot lose
//! it. The stored sagas are in a crate above the coordinator, so they install a `SagaStarter` here
//! when they open. The resource also carries out the requests of outbox rows that need retries.

use std::{
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use handfast_core::{
    id::BranchId,
    transaction::Index,
    vote::{Ack, Cause, Proof, Refusal, Reply, RetryAfter},
    work::Work,
};
use handfast_node_base::{
    platform::scope::{Hide as _, Scope},
    problem::{Problem, codes},
};
use handfast_participants::{
    Asked, Branch, Capabilities, Finding, InDoubt, Participant, Pending, Prepared, ServiceCall,
};

use crate::model::{
    Begin,
    checks::Trace,
    start_deliveries::{OUTBOX, SIGNAL, SagaStart, StartTerms},
};

const ONLY_STARTS: &str = "this resource only starts sagas";
const IF_SAME_WORK: &str = "; if it is the same work, resolve this branch as done, because another \
                            gid would do it twice";
/// The longest chain of runs that start each other without a wait.
const DEPTH_MAX: u32 = 100;
/// The least pause before a start that has to wait is tried again.
const PAUSE_MS: u64 = 250;

/// Checks and starts runs of the stored sagas. The crate `node` implements it.
pub trait SagaStarter: Send + Sync {
    /// The terms of a start that a token adds now.
    fn terms<'a>(
        &'a self,
        saga: &'a str,
        version: Option<u32>,
        scope: &'a Scope,
        depth: u32,
    ) -> BoxFuture<'a, Result<StartTerms, Problem>>;

    /// The run that a start would begin. The starts of that run are not checked.
    fn check(&self, start: SagaStart) -> BoxFuture<'_, Result<Begin, Problem>>;

    /// Whether a declared wait or delay has come before the delivery `start` of `parent`.
    fn has_waited<'a>(
        &'a self,
        parent: &'a str,
        start: Index,
    ) -> BoxFuture<'a, Result<bool, Problem>>;

    /// Returns when the log has the run, whatever its outcome.
    fn start(&self, start: SagaStart, trace: Trace) -> BoxFuture<'_, Result<(), Problem>>;

    /// Carries out the request of the outbox row that the transaction `gid` keeps. `body` is that
    /// of its call. A problem that is `retryable` may pass.
    fn carry_out_row<'a>(
        &'a self,
        gid: &'a str,
        body: &'a str,
    ) -> BoxFuture<'a, Result<(), Problem>>;

    /// Returns when each unused signal of this wait has a transaction in the log.
    fn hand_over_signals<'a>(
        &'a self,
        gid: &'a str,
        wait: Index,
    ) -> BoxFuture<'a, Result<(), Problem>>;
}

/// The participant that takes starts. The starter holds the coordinator, so this link is weak.
#[derive(Default)]
pub struct Starts(OnceLock<Weak<dyn SagaStarter>>);

impl Starts {
    pub fn install(&self, starter: &Arc<dyn SagaStarter>) {
        self.0.get_or_init(|| Arc::downgrade(starter));
    }

    pub(crate) fn starter(&self) -> Result<Arc<dyn SagaStarter>, Problem> {
        let starter = self.0.get().and_then(Weak::upgrade);
        starter.ok_or_else(|| Problem::new(&codes::NOT_READY, "the node's sagas are not open"))
    }

    async fn deliver(&self, call: ServiceCall) -> Result<(), Reply> {
        // Recovery delivers before the sagas are open.
        let starter = self.starter().map_err(|problem| retry_later(&problem))?;
        if call.call.method == OUTBOX {
            let done = starter.carry_out_row(&call.gid, &call.call.body).await;
            return done.map_err(|problem| reply_for_problem(&problem));
        }
        let mut start =
            SagaStart::of(&call.call, &call.gid).map_err(|problem| reply_for_problem(&problem))?;
        if start.terms.depth > 1 {
            let has_waited = starter.has_waited(&call.gid, call.branch.index).await;
            if has_waited.map_err(|problem| Reply::Unsent(problem.line()))? {
                start.terms.depth = 1;
            }
        }
        if start.terms.depth > DEPTH_MAX {
            return Err(Reply::Broken(format!(
                "{DEPTH_MAX} runs have started each other without a wait or delay, which is the \
                 limit; if that is no loop, `handfast tx edit` begins a new chain"
            )));
        }
        let context = format!("the run `{}`: ", start.gid);
        let scope = start.terms.scope.clone();
        let trace = Trace::of_texts(Some(&call.trace), Some(&call.trace_state));
        starter.start(start, trace).await.map_err(|mut problem| {
            problem.hide(&scope);
            problem.wire_mut().detail.insert_str(0, &context);
            // A stuck delivery shows no cure, and `tx edit` invites a change of the gid.
            if problem.wire().code == codes::OTHER_CONTENT.name {
                problem.wire_mut().detail += IF_SAME_WORK;
            }
            reply_for_problem(&problem)
        })
    }
}

/// A wait is no failure, so it does not slow the other starts in its queue.
fn retry_later(cause: &Problem) -> Reply {
    Reply::RetryAfter(RetryAfter {
        detail: cause.line(),
        after_ms: PAUSE_MS,
        may_be_done: false,
        is_worked_on: true,
    })
}

fn reply_for_problem(problem: &Problem) -> Reply {
    match problem.wire().status {
        429 | 503 => Reply::Unsent(problem.line()),
        500.. => Reply::Unknown(problem.line()),
        // Only an operator can find out whether it has run.
        _ if problem.wire().code == codes::RAN_BEFORE_LOSS.name => Reply::RetryAfter(RetryAfter {
            detail: problem.line(),
            after_ms: RetryAfter::NEVER,
            may_be_done: false,
            is_worked_on: false,
        }),
        _ if problem.wire().retryable => retry_later(problem),
        _ => Reply::Broken(problem.line()),
    }
}

impl Participant for Starts {
    fn kind(&self) -> &'static str {
        "sagas"
    }

    fn capabilities(&self) -> Capabilities {
        let mut can = Capabilities::NONE;
        can.takes_calls = true;
        can
    }

    fn call(&self, call: ServiceCall) -> Pending<'_, Reply> {
        Box::pin(async move {
            if call.call.method == SIGNAL {
                return Reply::Broken(serde_json::from_str(&call.call.body).unwrap_or_default());
            }
            if ![handfast_saga::START, OUTBOX].contains(&&*call.call.method) {
                return Reply::Broken(ONLY_STARTS.into());
            }
            self.deliver(call).await.err().unwrap_or_else(|| Reply::Done(Proof::default()))
        })
    }

    fn prepare(&self, _: Branch, _: Work, _: Duration) -> Pending<'_, Prepared> {
        let code = codes::WRONG_WORK.name.into();
        let refusal = Refusal { code, message: ONLY_STARTS.into(), cause: Cause::Request };
        Box::pin(async { Prepared::no(refusal) })
    }

    fn commit(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { Ack::Broken(ONLY_STARTS.into()) })
    }

    fn abort(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { Ack::Broken(ONLY_STARTS.into()) })
    }

    /// It is never down.
    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async { Ok(InDoubt::default()) })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async { Vec::new() })
    }
}
