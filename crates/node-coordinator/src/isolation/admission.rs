//! The admission queue: a transaction prepares only when the rows that it will lock and the
//! connections that it needs are free. Until then it waits here, where it holds no lock and no
//! connection. Its place in the queue is its *ticket*.
//!
//! Without this, transactions that want one row fill the pools and wait in the databases, where
//! they deadlock with each other and block everyone else. Admission decides only about order and
//! time. No promise depends on it, and a transaction without a ticket runs correctly.
//!
//! A request waits before its transaction begins, so that a refusal leaves no trace. A transaction
//! that has begun already waits before its prepares: one with steps, one whose caller does not
//! wait, and one that runs again.
//!
//! If a transaction with steps wants a row for which others queue, it also waits before it begins,
//! or all its steps would run only to be undone. When its turn comes it steps aside for its steps,
//! and comes back to the place that its age gives it.
//!
//! A transaction with a session branch takes no ticket. Its application has locked rows that the
//! queue does not know, so those ahead of it may be waiting for it. A serializable one takes its
//! ticket when it has [its locks](serial).

mod hidden;
mod line;
mod metrics;
mod needs;
mod rows;
mod scheduler;
mod tickets;
mod tokens;

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    id::RunId,
    plan::Kind,
    transaction::{Index, Voting},
    vote::{Refusal, Vote},
    work::Work,
};
use handfast_participants::{Party, Wait};
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::registry::Registry;
use tokio::{sync::watch, time::timeout_at};

use self::{
    line::TicketNumber,
    needs::Needs,
    tickets::{Status, Tickets},
};
use super::Isolation;
use crate::{
    model::{Begin, Rejected, first_run_id, view::QueuedTransaction},
    resources::Resource,
};

/// The queue of a node.
#[derive(Default)]
pub(crate) struct Admission(Mutex<Tickets>);

/// The ticket of a transaction that has no run yet. It is given back when this is dropped.
pub(crate) struct AdmissionTicketGuard<'a> {
    admission: &'a Admission,
    number: Option<TicketNumber>,
}

/// A turn that has not come yet, or never will.
pub(crate) enum QueueTurn {
    Later { number: TicketNumber, deadline: Option<Instant>, status: watch::Receiver<Status> },
    Never(Refusal),
}

/// What a run that has begun will ask the queue for.
#[derive(Clone)]
pub(crate) struct RunNeeds(Result<Needs, Refusal>);

/// The part of a timeout that a transaction may spend in the queue: nine tenths. Work that begins
/// with less than the last tenth would often be aborted, and only delay the others.
pub(crate) fn longest_wait(timeout_ms: u64) -> Duration {
    Duration::from_millis(timeout_ms - timeout_ms / 10)
}

/// Whether a transaction has steps or reservations.
fn calls_first(begin: &Begin) -> bool {
    let mut planned = begin.branches.iter().map(|branch| &branch.planned);
    planned.any(|planned| matches!(planned.work, Work::Calls(_)) && planned.kind != Kind::Deliver)
}

/// The resource and the work of each branch.
fn works(begin: &Begin) -> impl Iterator<Item = (&str, &Work)> + Clone {
    let all = begin.branches.iter().map(|one| (&*one.resource, &one.planned.work));
    all.filter(|(_, work)| !work.is_session())
}

fn too_many(refusal: Refusal) -> Rejected {
    Rejected::TooManyBranches(refusal.message)
}

impl Isolation {
    /// Waits until it is the turn of a new transaction, or until its caller wants an answer. The
    /// wait is subtracted from its times.
    pub(crate) async fn wait_for_turn(
        &self,
        gid: &Arc<str>,
        begin: &mut Begin,
    ) -> Result<AdmissionTicketGuard<'_>, Rejected> {
        let admission = &self.admission;
        let no_entry = AdmissionTicketGuard { admission, number: None };
        let Some(needs) = self.needs_now(begin)? else { return Ok(no_entry) };
        let since = Instant::now();
        let deadline_ms = begin.terms.as_ref().and_then(|terms| terms.deadline_ms);
        let left_ms =
            deadline_ms.map_or(u64::MAX, |at_ms| at_ms.saturating_sub(self.runs.now_ms()));
        let deadline = since + longest_wait(begin.timeout_ms.min(left_ms));
        let answer_at = since + Duration::from_millis(begin.wait_ms);
        let (entry, turn) = admission.enter(gid, needs, deadline, begin);
        let has_steps = calls_first(begin);
        let Some(turn) = turn else { return Ok(entry.step_aside_if(has_steps)) };
        let shared_until = turn.deadline().filter(|_| entry.number.is_none());
        let wait = async {
            match entry.number {
                Some(_) => timeout_at(answer_at.into(), admission.wait(turn)).await,
                None => Ok(admission.wait(turn).await),
            }
        };
        let wait = async { wait.await.unwrap_or(Ok(true)) };
        // Boxed, because every request holds this future, and few come here.
        let waited = Box::pin(self.wait_unless_repeated(gid, begin.is_new, wait));
        let Some(waited) = waited.await? else { return Ok(no_entry) };
        let waited_ms = u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX);
        if !has_steps {
            // Either of two equal requests that share a ticket may begin the transaction, so this
            // request gets at least the time that the other has left.
            let shared = shared_until.map(|until| until.saturating_duration_since(Instant::now()));
            let shared_ms = u64::try_from(shared.unwrap_or_default().as_millis()).unwrap_or(0);
            begin.timeout_ms = begin.timeout_ms.saturating_sub(waited_ms).max(shared_ms).max(1);
        }
        begin.wait_ms = begin.wait_ms.saturating_sub(waited_ms);
        match waited {
            _ if self.role.is_stopping() => Err(Rejected::Stopping),
            Ok(true) => Ok(entry.step_aside_if(has_steps)),
            // This request waited with the ticket of an equal request, whose caller has left.
            Ok(false) => Box::pin(self.wait_for_turn(gid, begin)).await,
            Err(refusal) => Err(Rejected::Overloaded(refusal.message)),
        }
    }

    /// The result of a wait for a turn; `None` if the gid is known. A repeated request gets the
    /// answer of its transaction, and never a refusal. If the turn comes before that is found out,
    /// the request goes on: it holds rows and connections, and its machine finds out as well.
    async fn wait_unless_repeated(
        &self,
        gid: &str,
        is_new: bool,
        wait: impl Future<Output = Result<bool, Refusal>>,
    ) -> Result<Option<Result<bool, Refusal>>, Rejected> {
        let is_known = async { Ok::<_, Rejected>(!is_new && self.runs.look(gid).await?.is_some()) };
        let (mut is_known, mut wait) = (pin!(is_known), pin!(wait));
        tokio::select! {
            biased;
            is_known = &mut is_known => Ok(if is_known? { None } else { Some(wait.await) }),
            waited = &mut wait => {
                let is_repeated = waited != Ok(true) && is_known.await?;
                Ok((!is_repeated).then_some(waited))
            }
        }
    }

    /// What a new transaction must wait for before it begins; `None` if nothing.
    fn needs_now(&self, begin: &Begin) -> Result<Option<Needs>, Rejected> {
        if begin.only_calls() {
            return Ok(None);
        }
        let is_queued = begin.terms.as_ref().is_some_and(|terms| terms.queue.is_some());
        let enters_later = begin.is_open() || is_queued || self.needs_locks(begin);
        if !enters_later && !calls_first(begin) {
            return Ok(Some(self.needs(begin)?).filter(|needs| !needs.is_empty()));
        }
        // The transaction prepares later. Its rows matter now only if others wait for them, and
        // finding them takes time.
        let admission = &self.admission;
        if enters_later || !admission.lock().scheduler.has_row_lines() {
            return needs::connections(&self.resources, works(begin))
                .map(|_| None)
                .map_err(too_many);
        }
        let Needs { rows, .. } = self.needs(begin)?;
        let tickets = admission.lock();
        let is_hot = rows.iter().any(|(row, _)| tickets.scheduler.has_line(*row));
        Ok(is_hot.then(|| Needs { rows, ..Needs::default() }))
    }

    /// What a new transaction needs before it begins.
    fn needs(&self, begin: &Begin) -> Result<Needs, Rejected> {
        let input = begin.terms.as_ref().map_or("", |terms| &terms.input);
        let mut needs =
            Needs::of(&self.resources, works(begin), (input, &[]), begin.hold).map_err(too_many)?;
        if self.resources.commits_in_one_phase(&begin.branches) && !begin.hold {
            needs.connections.iter_mut().for_each(|connection| connection.is_kept = true);
        }
        Ok(needs)
    }

    /// Lets at most seven eighths of the API's concurrent `requests` wait in the queue.
    pub(crate) fn limit_queue(&self, requests: usize) {
        self.admission.lock().places = Some(requests - requests / 8);
    }

    /// How many transactions the queue has refused, unless the last one was long ago.
    pub(crate) fn refused_lately(&self) -> u64 {
        self.admission.lock().metrics.refused_lately()
    }

    /// Adds the metrics of the queue, and of the locks of databases.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let tickets = self.admission.lock();
        tickets.metrics.register(tickets.scheduler.counts(), registry);
        drop(tickets);
        self.serial.register(registry);
    }

    /// Looks for hot rows if half of the connections of a resource wait for locks.
    pub(super) fn learn_hot_rows(&self, resource: &Resource, waits: &[Wait]) {
        let ours = |party: &Party| match party {
            Party::Branch(id) if id.cluster == *self.runs.cluster() => {
                Some((first_run_id(id.run), id.index))
            }
            _ => None,
        };
        // A foreign database session has no ticket, but connects the branches that wait for it.
        let other = (RunId { epoch: 0, number: 0 }, 0);
        let pair = |wait: &Wait| Some((ours(&wait.waiter)?, ours(&wait.holder).unwrap_or(other)));
        let mut waits: Vec<_> = waits.iter().filter_map(pair).collect();
        waits.sort_unstable();
        waits.dedup_by_key(|(waiter, _)| *waiter);
        if resource.participant.capacity().is_some_and(|all| 2 * waits.len() >= all.branches) {
            self.admission.lock().learn(&waits, Instant::now());
        }
    }

    /// The turn that a branch must wait for before it prepares; `None` if it need not. `voting` is
    /// asked for the plan of a run that has no ticket yet.
    pub(crate) fn turn<'a>(
        &self,
        gid: &Arc<str>,
        run: RunId,
        voting: impl FnOnce() -> Option<&'a Voting>,
    ) -> Option<QueueTurn> {
        let mut tickets = self.admission.lock();
        let known = tickets.of_run(first_run_id(run));
        if let Some(number) = known.filter(|number| !tickets.is_aside(*number)) {
            return QueueTurn::resumed(&mut tickets, number);
        }
        drop(tickets);
        let voting = voting()?;
        let plan = voting.plan.as_ref()?;
        if voting.works().any(|(_, work)| work.is_session()) {
            let own = voting.works().filter(|(_, work)| !work.is_session());
            return needs::connections(&self.resources, own).err().map(QueueTurn::Never);
        }
        let RunNeeds(needs) = self.needs_of_run(voting);
        let mut tickets = self.admission.lock();
        let now = Instant::now();
        let deadline = now + longest_wait(plan.terms.timeout_ms);
        let number = match known {
            Some(number) => tickets.come_back(number, needs, deadline, now)?,
            None => tickets.add(gid, needs, deadline, now),
        };
        tickets.begun(number, first_run_id(run));
        QueueTurn::of(&tickets, number)
    }

    /// What a run without a session needs, with the outputs that it has now.
    pub(crate) fn needs_of_run(&self, voting: &Voting) -> RunNeeds {
        let outputs = voting.branches.iter().filter_map(|voter| match &voter.vote {
            Some(Vote::Yes(output)) => Some((voter.name.clone(), output.clone())),
            _ => None,
        });
        let terms = voting.plan.as_ref().map(|plan| &plan.terms);
        let (input, hold) = terms.map_or(("", voting.hold), |terms| (&*terms.input, terms.hold));
        let mut needs =
            Needs::of(&self.resources, voting.works(), (input, &outputs.collect::<Vec<_>>()), hold);
        let connections = needs.iter_mut().flat_map(|needs| &mut needs.connections);
        connections.for_each(|connection| connection.is_kept |= voting.one_phase);
        RunNeeds(needs)
    }
}

impl QueueTurn {
    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Later { deadline, .. } => *deadline,
            Self::Never(_) => None,
        }
    }

    /// The turn of a run that has a ticket. After a collision, the ticket queues again.
    fn resumed(tickets: &mut Tickets, number: TicketNumber) -> Option<Self> {
        if tickets.get(number)?.status == Status::Paused {
            tickets.resume(number, Instant::now());
        }
        Self::of(tickets, number)
    }

    fn of(tickets: &Tickets, number: TicketNumber) -> Option<Self> {
        let ticket = tickets.get(number)?;
        match &ticket.status {
            Status::Refused(refusal) => Some(Self::Never(refusal.clone())),
            _ => Some(Self::Later { number, deadline: ticket.deadline, status: ticket.listen()? }),
        }
    }
}

impl AdmissionTicketGuard<'_> {
    /// Frees the rows of a transaction that runs its steps first. It keeps its place in the queue.
    fn step_aside_if(self, has_steps: bool) -> Self {
        if let Some(number) = self.number.filter(|_| has_steps) {
            self.admission.lock().step_aside(number);
        }
        self
    }

    /// Hands the ticket to the run. It is given back when the run is decided or closed.
    pub(crate) fn begun(mut self, run: RunId) {
        if let Some(number) = self.number.take() {
            self.admission.lock().begun(number, run);
        }
    }
}

impl Drop for AdmissionTicketGuard<'_> {
    fn drop(&mut self) {
        if let Some(number) = self.number {
            self.admission.lock().remove(number);
        }
    }
}

impl Admission {
    /// Makes a ticket. If the gid has one already, this request shares its turn, so that its caller
    /// is not told that nothing has happened while the other request goes on.
    fn enter(
        &self,
        gid: &Arc<str>,
        needs: Needs,
        deadline: Instant,
        begin: &Begin,
    ) -> (AdmissionTicketGuard<'_>, Option<QueueTurn>) {
        let mut tickets = self.lock();
        if let Some(other) = tickets.of_gid(gid) {
            return (
                AdmissionTicketGuard { admission: self, number: None },
                QueueTurn::of(&tickets, other),
            );
        }
        let number = tickets.add(gid, Ok(needs), deadline, Instant::now());
        if tickets.get(number).is_some_and(|ticket| ticket.status == Status::Waiting) {
            let names = begin.branches.iter().map(|one| (one.name.clone(), one.resource.clone()));
            tickets.add_caller(number, names.collect());
        }
        (
            AdmissionTicketGuard { admission: self, number: Some(number) },
            QueueTurn::of(&tickets, number),
        )
    }

    /// The turn of a run that has begun without a ticket. Its first branch to ask makes one.
    pub(super) fn enter_run(
        &self,
        (gid, run): (&Arc<str>, RunId),
        RunNeeds(needs): &RunNeeds,
        deadline: Instant,
    ) -> Option<QueueTurn> {
        let mut tickets = self.lock();
        if let Some(number) = tickets.of_run(first_run_id(run)) {
            return QueueTurn::resumed(&mut tickets, number);
        }
        let number = tickets.add(gid, needs.clone(), deadline, Instant::now());
        tickets.begun(number, first_run_id(run));
        QueueTurn::of(&tickets, number)
    }

    /// Waits for a turn. Returns false if its ticket was given back before.
    pub(crate) async fn wait(&self, turn: QueueTurn) -> Result<bool, Refusal> {
        let (number, deadline, mut status) = match turn {
            QueueTurn::Later { number, deadline, status } => (number, deadline, status),
            QueueTurn::Never(refusal) => return Err(refusal),
        };
        let has_ended = |status: &Status| *status != Status::Waiting;
        if let Some(deadline) = deadline
            && timeout_at(deadline.into(), status.wait_for(has_ended)).await.is_err()
        {
            self.lock().refuse(number, "and too little of its `timeout_ms` is left");
        }
        match status.wait_for(has_ended).await.as_deref() {
            Ok(Status::Refused(refusal)) => Err(refusal.clone()),
            ended => Ok(ended.is_ok()),
        }
    }

    /// Notes a vote, which may free the branch's connection and the transaction's rows.
    pub(crate) fn voted(&self, run: RunId, branch: Index, vote: &Vote) {
        self.change(run, |tickets, number| tickets.voted(number, branch, vote));
    }

    /// The transaction collided, and continues as the run `next`. Its second run starts at once,
    /// and so keeps its rows; later ones start after a pause.
    pub(crate) fn again(&self, next: RunId) {
        let is_second = next.number == first_run_id(next).number + 1;
        self.change(next, |tickets, number| tickets.pause(number, is_second));
    }

    /// Notes that the run's decision is being sent to its branches.
    pub(crate) fn decided(&self, run: RunId) {
        self.change(run, Tickets::decided);
    }

    /// Whether a run was aborted before its turn came, so that no branch has anything of it.
    pub(crate) fn never_prepared(&self, run: RunId) -> bool {
        let tickets = self.lock();
        let ticket = tickets.of_run(first_run_id(run)).and_then(|number| tickets.get(number));
        ticket.is_some_and(|it| !it.was_admitted && matches!(it.status, Status::Refused(_)))
    }

    /// A branch has answered the decision.
    pub(crate) fn acked(&self, run: RunId) {
        self.change(run, Tickets::acked);
    }

    /// The run has ended, or never began.
    pub(crate) fn closed(&self, run: RunId) {
        self.change(run, Tickets::remove);
    }

    /// Refuses the requests that wait.
    pub(crate) fn stop(&self) {
        self.lock().refuse_callers("and the node is stopping");
    }

    /// The transaction, if it has a ticket and may still run.
    pub(crate) fn queued(&self, gid: &str) -> Option<QueuedTransaction> {
        let tickets = self.lock();
        let number = tickets.of_gid(gid)?;
        let ticket = tickets.get(number).filter(|it| !matches!(it.status, Status::Refused(_)))?;
        Some(QueuedTransaction {
            branches: ticket.branches.clone(),
            waits_for: tickets.waits_for(number),
        })
    }

    /// Whether a transaction has a ticket and no run yet.
    pub(crate) fn is_before_begin(&self, gid: &str) -> bool {
        let tickets = self.lock();
        tickets.of_gid(gid).and_then(|number| tickets.get(number)).is_some_and(|it| !it.has_run())
    }

    fn change(&self, run: RunId, change: impl FnOnce(&mut Tickets, TicketNumber)) {
        let mut tickets = self.lock();
        if let Some(number) = tickets.of_run(first_run_id(run)) {
            change(&mut tickets, number);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Tickets> {
        self.0.lock()
    }
}
