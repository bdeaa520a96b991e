//! The requests of applications that use a *session lease*: preallocated transaction ids, under
//! which they begin database sessions without asking the node first. That saves a round trip for
//! each transaction.
//!
//! The node often hears of such a transaction only at its commit or abort. So these handlers make
//! the checks that a normal begin would have made, and then record the transaction together with
//! its decision. The file also serves applications that commit their sessions themselves after the
//! decision; the leases themselves are in the coordinator's part `leases`.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, RunId},
    lease::{RESOURCES_MAX, SESSIONS_MAX},
    limits::NAME_BYTES_MAX,
    transaction::{AckWhen, Decision, Input, Reason},
    vote::{Cause, Proof, Refusal},
};
use handfast_node_base::{
    config::BranchContent,
    platform::scope::Scope,
    problem::{Problem, codes},
};
use handfast_wire::{self as wire, fence::Dialect};
use tokio::time::sleep;

use super::{Api, scoped::ScopedApi};
use crate::{
    leases::{
        AskLease, CheckLeased, CheckedWork, DEADLINES_MS, DEFAULT_DEADLINE_MS, LeasedRun,
        WantedLease, may_be_leased, too_late,
    },
    model::{
        Begin, Decider, Rejected,
        checks::{Trace, ticket_of},
        reason_and_caller, view,
    },
    resources::Resource,
    runs::{ResponseDetail, TransactionAnswer},
};

const UUID_BYTES: usize = 36;
/// The time between two checks of a commit that waits for a snapshot to open, or for its mark (the
/// row that proves the commit).
const LOOK_EVERY: Duration = Duration::from_millis(2);
/// For this long after a transaction's begin, the application's report that its sessions are
/// prepared counts as their vote. A later commit asks the databases: a failover, which takes longer
/// than this, may have lost what was prepared.
const VOTE_LASTS_MS: u64 = 250;
/// The most checks for a mark or a record that is about to be written.
const LOOKS_MAX: usize = 50;

/// Forgets the trace of a leased run, unless the run is open and will do so at its end. It acts on
/// drop, because the caller may give up.
struct TraceGuard<'a> {
    api: &'a Api,
    run: RunId,
}

impl Drop for TraceGuard<'_> {
    fn drop(&mut self) {
        if self.api.runs.table().gid(self.run).is_none() {
            self.api.telemetry.spans().forget(self.run);
        }
    }
}

impl ScopedApi<'_> {
    /// Fails with `take_lease` if leases are on, for a client that has offered to take one.
    pub fn check_leases_off(self) -> Result<(), Problem> {
        if self.has_leases_on() {
            return Err(Problem::new(&codes::TAKE_LEASE, "session leases are on for this token"));
        }
        Ok(())
    }

    fn has_leases_on(self) -> bool {
        let mut all = self.api.resources.values();
        all.any(|it| it.session_leases == Some(true) && self.scope.has_resource(&it.name))
    }

    /// The databases of a lease whose request names none. If they are too many, the last are cut.
    fn configured_databases(self, local: Option<&String>) -> Vec<Arc<Resource>> {
        let is_on = self.has_leases_on();
        let mut all = self.api.leases.databases();
        all.retain(|it| {
            let has_leases = it.session_leases.unwrap_or(is_on);
            Some(&it.name) == local || has_leases && self.scope.has_resource(&it.name)
        });
        all.sort_by_cached_key(|it| {
            (Some(&it.name) != local, !it.may_decide, it.session_leases.is_none(), it.name.clone())
        });
        all.truncate(RESOURCES_MAX);
        all
    }

    fn check_local(self, name: &str) -> Result<(), Problem> {
        self.scope.check_resource("local", name)?;
        match self.rules.resources.get(name) {
            Some(BranchContent::Sql(Dialect::Mysql)) => Ok(()),
            Some(_) => Err(wrong_shape(format!("`local`: `{name}` is not MariaDB or MySQL"))),
            None => Err(self.rules.unknown_resource(name)),
        }
    }

    /// Leases names under which an application begins sessions without a request.
    ///
    /// # Errors
    /// The request is wrong, or there is no lease now. Open transactions still work.
    pub async fn take_lease(
        self,
        wanted: wire::TakeSessionLease,
    ) -> Result<wire::SessionLease, Problem> {
        let mut names: BTreeSet<&String> = wanted.resources.iter().collect();
        names.iter().try_for_each(|name| self.scope.check_resource("resources", name))?;
        wanted.local.iter().try_for_each(|name| self.check_local(name))?;
        names.extend(&wanted.local);
        self.api.role.ownership().check().await?;
        if names.len() > RESOURCES_MAX {
            let count = names.len();
            let detail = format!("`resources` has {count} names; the limit is {RESOURCES_MAX}");
            return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure("Name fewer databases."));
        }
        let deadline_ms = wanted.deadline_ms.unwrap_or(DEFAULT_DEADLINE_MS);
        if !DEADLINES_MS.contains(&deadline_ms) {
            let (least, most) = DEADLINES_MS.into_inner();
            let detail = format!("`deadline_ms` is {deadline_ms}; the range is {least} to {most}");
            let cure = "Open a transaction with such a deadline at the node.";
            return Err(Problem::new(&codes::TIMEOUT_OUT_OF_RANGE, detail).cure(cure));
        }
        let mut scope_prefix = self.scope.new_gid();
        if scope_prefix.len() > NAME_BYTES_MAX {
            let detail = "the token's prefix leaves no room for a UUID";
            return Err(Problem::new(&codes::NO_SESSION_LEASE, detail));
        }
        scope_prefix.truncate(scope_prefix.len() - UUID_BYTES);
        let resource = |name: &String| {
            self.api.resources.get(name).cloned().ok_or_else(|| self.rules.unknown_resource(name))
        };
        let resources: Vec<_> = match wanted.resources.is_empty() {
            true => self.configured_databases(wanted.local.as_ref()),
            false => names.into_iter().map(resource).collect::<Result<_, _>>()?,
        };
        if resources.is_empty() {
            let detail = "no database of this token has `session_leases` or `may_decide`";
            return Err(Problem::new(&codes::NO_SESSION_LEASE, detail));
        }
        let checked = WantedLease {
            resources,
            local: wanted.local.clone(),
            waits_for_slow_resources: wanted.resources.is_empty(),
            deadline_ms,
            scope_prefix,
        };
        self.api.leases.take(checked).await
    }

    /// Takes an application's report that databases have decided these transactions.
    ///
    /// # Errors
    /// The report does not fit its lease. Nothing was noted.
    pub async fn report_decided(self, report: wire::ReportDecided) -> Result<(), Problem> {
        self.scope.check_name("gid_prefix", &report.gid_prefix)?;
        report.decided.keys().try_for_each(|name| self.scope.check_resource("decided", name))?;
        self.api.role.ownership().check_for_open_work().await?;
        self.api.leases.report(&report)
    }

    /// Makes an open, joinable transaction of one that has begun under a leased gid.
    ///
    /// # Errors
    /// The request is wrong, or the lease has ended. The transaction is not open.
    pub async fn open_leased(
        self,
        gid: &str,
        wanted: wire::OpenLeased,
        trace: &Trace,
    ) -> Result<wire::Transaction, Problem> {
        let wire::OpenLeased { owner, leased, .. } = wanted;
        if leased.is_decide_sent {
            return Err(wrong_shape("`:open` takes no `is_decide_sent`".into()));
        }
        let request = wire::BeginTransaction {
            gid: Some(gid.into()),
            open: true,
            owner: Some(owner.clone()),
            joinable: true,
            sessions: leased
                .sessions
                .iter()
                .map(|it| (it.name.clone(), it.resource.clone()))
                .collect(),
            ..Default::default()
        };
        self.check_work(gid, &leased).await?;
        self.check_names(&leased)?;
        let api = self.api;
        let now_ms = self.api.runs.now_ms();
        let mut begin = self.rules.check_request(request, trace, now_ms)?;
        let checked = api.leases.check(CheckLeased { gid: gid.into(), work: leased.clone() });
        let CheckedWork::Undecided { run, left_ms, .. } = checked.await? else {
            let ended = self.view_in_scope(gid).await;
            let ended = ended.filter(|it| it.outcome == wire::Outcome::Aborted);
            let no_lease = || Problem::new(&codes::NO_SESSION_LEASE, "the gid's lease has ended");
            return self.scope.hidden(ended.ok_or_else(no_lease));
        };
        // The order of the sessions is in their ids.
        let place = |name: &str| leased.sessions.iter().position(|it| it.name == name);
        begin.branches.sort_by_key(|branch| place(&branch.name));
        begin.terms.iter_mut().for_each(|terms| terms.deadline_ms = Some(now_ms + left_ms));
        let mut opened = api.begin_leased(run, begin, left_ms).await?;
        api.roll_back_unrecorded(&opened, run, &leased);
        if opened.outcome == wire::Outcome::Unknown {
            opened.join = Some(ticket_of(gid, &owner));
        }
        self.scope.hidden(Ok(opened))
    }

    /// Commits or aborts a transaction that has a leased gid, and was not opened.
    pub(super) async fn end_leased(
        self,
        gid: &str,
        (mut work, own_commits): (wire::LeasedWork, &[String]),
        abort: Option<Refusal>,
    ) -> Result<wire::Transaction, Problem> {
        self.check_work(gid, &work).await?;
        if let Err(wrong) = self.check_names(&work) {
            if abort.is_none() && !work.is_decide_sent {
                return Err(wrong);
            }
            // An abort must free the rows even if the names are invalid, so they are replaced.
            (0..).zip(&mut work.sessions).for_each(|(at, it)| it.name = format!("session-{at}"));
        }
        let api = self.api;
        let checked = api.leases.check(CheckLeased { gid: gid.into(), work: work.clone() }).await?;
        let CheckedWork::Undecided { run, proofs, left_ms, ran_ms, abort: begun } = checked else {
            return Ok(self.view_in_scope(gid).await.unwrap_or_else(|| view::unknown(gid)));
        };
        self.note_own_commits(gid, own_commits)?;
        let late = || (left_ms == 0).then(too_late);
        let abort = match begun.or_else(late).or(abort) {
            None if ran_ms > VOTE_LASTS_MS => api.leases.missing_vote(run, &work.sessions).await,
            abort => abort.map(|refusal| Reason { branch: None, refusal }),
        };
        let session = |(session, proof): (&wire::SessionBranch, Proof)| {
            (session.name.clone(), session.resource.clone(), proof)
        };
        let brought = LeasedRun {
            gid: gid.into(),
            run,
            sessions: work.sessions.iter().zip(proofs).map(session).collect(),
            decision: abort.map_or(Decision::Commit, Decision::Abort),
            is_applied: false,
        };
        let wait_ms = self.rules.limits.wait_ms_max;
        let _traced = self.trace.and_then(|trace| api.trace_leased(run, gid, trace));
        let told = api
            .leases
            .send_decision(brought, Decider::Node, ResponseDetail::WithBranches, wait_ms)
            .await?;
        let ended = api.view_of_answer(gid, told).await?;
        api.roll_back_unrecorded(&ended, run, &work);
        Ok(ended)
    }

    /// The transaction, if it is in the token's scope. Once a lease has ended, no secret shows that
    /// a gid belongs to the caller.
    async fn view_in_scope(self, gid: &str) -> Option<wire::Transaction> {
        self.content_in_scope(gid).await.ok()?;
        self.api.execution.known_view(gid).await
    }

    /// Waits for the `:open` of a leased gid. A service can get the ticket before the node has it.
    pub(super) async fn await_opening(self, gid: &str) -> Result<(), Problem> {
        if !ScopedApi::new(self.api, self.rules, &Scope::ALL).ask_lease(gid, None).await? {
            return Ok(());
        }
        for _ in 0..LOOKS_MAX {
            sleep(10 * LOOK_EVERY).await;
            if self.api.runs.look(gid).await?.is_some() {
                return Ok(());
            }
        }
        Err(Problem::new(&codes::BUSY, "the caller has not opened this transaction yet"))
    }

    /// Notes which sessions the caller of a `:commit` commits itself.
    pub(super) fn note_own_commits(self, gid: &str, names: &[String]) -> Result<(), Problem> {
        check_count("own_commits", names.len(), self.rules.limits.branches_max)?;
        names.iter().try_for_each(|name| self.rules.check_name("a name in `own_commits`", name))?;
        match names {
            [] => self.api.resources.own_commits().take_back(gid),
            _ => self.api.resources.own_commits().expect(&Arc::from(gid), names.to_vec()),
        }
        Ok(())
    }

    /// The checks of a request with leased work that need no lease.
    async fn check_work(self, gid: &str, work: &wire::LeasedWork) -> Result<(), Problem> {
        self.check_gid(gid).await?;
        if !may_be_leased(gid) {
            return Err(wrong_shape(format!("`leased`: {gid:?} is not a leased gid")));
        }
        check_count("leased.sessions", work.sessions.len(), SESSIONS_MAX)?;
        work.sessions.iter().try_for_each(|it| self.scope.check_resource("resource", &it.resource))
    }

    /// What the node would have checked when the sessions were added.
    fn check_names(self, work: &wire::LeasedWork) -> Result<(), Problem> {
        check_count("leased.sessions", work.sessions.len(), self.rules.limits.branches_max)?;
        for (at, wire::SessionBranch { name, .. }) in work.sessions.iter().enumerate() {
            self.rules.check_name("a branch name", name)?;
            if work.sessions[..at].iter().any(|other| other.name == *name) {
                return Err(wrong_shape(format!("`leased.sessions` has {name:?} twice")));
            }
        }
        Ok(())
    }

    /// If a database has decided a leased gid, has that decision recorded; otherwise aborts the gid
    /// if `abort` is given. Returns whether the gid has no record, although it may still commit.
    pub(super) async fn ask_lease(
        self,
        gid: &str,
        abort: Option<Refusal>,
    ) -> Result<bool, Problem> {
        let api = self.api;
        if !may_be_leased(gid) || !api.role.holds(gid) || api.runs.look(gid).await?.is_some() {
            return Ok(false);
        }
        let ask = |abort| Box::pin(api.leases.ask_lease(AskLease { gid: gid.into(), abort }));
        let Some(resources) = ask(None).await? else { return Ok(false) };
        if !self.scope.has_transaction(gid, None, resources.iter().map(String::as_str)) {
            return Ok(false);
        }
        if abort.is_some() {
            ask(abort).await?;
        }
        Ok(api.runs.look(gid).await?.is_none())
    }
}

impl Api {
    /// Refuses another transaction under a gid that its lease may still commit.
    pub(super) async fn refuse_leased(&self, gid: &str) -> Result<(), Rejected> {
        match self.leases.ask_lease(AskLease { gid: gid.into(), abort: None }).await {
            Ok(None) => Ok(()),
            Ok(Some(_)) => Err(Rejected::OtherContent),
            Err(_) => Err(Rejected::Busy),
        }
    }

    /// Puts the spans of a leased run into its caller's trace, unless the node has the run already.
    fn trace_leased(&self, run: RunId, gid: &str, trace: &Trace) -> Option<TraceGuard<'_>> {
        if trace.parent.is_empty() || self.runs.table().gid(run).is_some() {
            return None;
        }
        self.telemetry.spans().begun_leased(run, gid, trace).then(|| TraceGuard { api: self, run })
    }

    async fn begin_leased(
        &self,
        run: RunId,
        begin: Begin,
        left_ms: u64,
    ) -> Result<wire::Transaction, Rejected> {
        if self.role.is_stopping() || !self.role.takes_new(&begin.gid) {
            return Err(Rejected::Stopping);
        }
        for (index, branch) in (0..).zip(&begin.branches) {
            let leasing =
                self.resources.get(&branch.resource).and_then(|it| it.participant.leasing());
            let id = self.runs.branch_id(run, index);
            let within = Duration::from_millis(left_ms);
            leasing.into_iter().for_each(|leasing| leasing.note_open(&id, within));
        }
        let waiting = self.runs.callers().wait(ResponseDetail::WithBranches);
        let input = Input::Begin(handfast_core::transaction::Begin {
            request: waiting.request,
            run,
            fingerprint: begin.fingerprint,
            branches: begin.branches,
            one_phase: false,
            timeout_ms: begin.timeout_ms,
            ack: AckWhen::Decided,
            hold: false,
            in_order: false,
            protocol: None,
            terms: begin.terms,
        });
        let told = self.runs.ask_machine(&begin.gid, input, waiting, begin.wait_ms).await?;
        match self.view_of_answer(&begin.gid, told).await {
            // The node has aborted it first.
            Err(Rejected::OtherContent) => {
                let ended = self.execution.known_view(&begin.gid).await;
                ended
                    .filter(|it| it.outcome == wire::Outcome::Aborted)
                    .ok_or(Rejected::OtherContent)
            }
            opened => opened,
        }
    }

    async fn view_of_answer(
        &self,
        gid: &str,
        told: Option<TransactionAnswer>,
    ) -> Result<wire::Transaction, Rejected> {
        let Some(TransactionAnswer { answer, known }) = told else {
            return Ok(self.execution.known_view(gid).await.unwrap_or_else(|| view::unknown(gid)));
        };
        let answered = view::answered(gid, answer, AckWhen::Decided)?;
        Ok(known.map_or(answered, |known| known.view))
    }

    /// Rolls back the sessions that an aborted transaction's records lack. The node may have
    /// aborted a leased gid before it knew all of its sessions.
    fn roll_back_unrecorded(&self, known: &wire::Transaction, run: RunId, work: &wire::LeasedWork) {
        if known.outcome != wire::Outcome::Aborted {
            return;
        }
        for (index, session) in (0..).zip(&work.sessions) {
            let id = self.runs.branch_id(run, index);
            if known.branches.iter().all(|branch| branch.id != id.to_string()) {
                self.leases.roll_back(&session.resource, id);
            }
        }
    }

    /// Returns when no cut (consistent snapshot) delays a commit of this transaction. Later cuts
    /// wait for its commits.
    pub(super) async fn until_cuts_pass(&self, committed: &wire::Transaction) {
        let sessions = committed.branches.iter().filter(|branch| branch.session);
        let ids = sessions.filter_map(|branch| BranchId::parse(&branch.id));
        for id in Vec::from_iter(ids) {
            while self.isolation.is_commit_held((id.run, id.index)) {
                sleep(LOOK_EVERY).await;
            }
        }
    }

    /// Gives the marks that an application has just committed a moment to be seen.
    pub(super) async fn await_own_commits(&self, gid: &str) {
        for _ in 0..LOOKS_MAX {
            let is_committing = |it: wire::Transaction| {
                let is_due = |it: &wire::BranchView| it.state == wire::BranchState::InDoubt;
                it.outcome == wire::Outcome::Committed
                    && it.branches.iter().any(|branch| branch.session && is_due(branch))
            };
            if !self.resources.own_commits().hurry(gid)
                || !self.execution.known_view(gid).await.is_some_and(is_committing)
            {
                return;
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

/// The reason of a caller's abort, as its machine would record it.
pub(super) fn caller_abort(reason: &str, by: &str, is_retryable: bool) -> Refusal {
    let cause = if is_retryable { Cause::Passing } else { Cause::Business };
    let message = reason_and_caller(reason, by);
    Refusal { code: "caller_abort".into(), message, cause }
}

fn check_count(field: &str, count: usize, most: usize) -> Result<(), Problem> {
    if count <= most {
        return Ok(());
    }
    let detail = format!("`{field}` has {count} entries; the limit is {most}");
    Err(Problem::new(&codes::TOO_MANY_BRANCHES, detail))
}

fn wrong_shape(detail: String) -> Problem {
    Problem::new(&codes::WRONG_SHAPE, detail).cure("Follow docs/internals/session-protocol.md.")
}
