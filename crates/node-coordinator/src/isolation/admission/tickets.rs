//! Follows each transaction's *ticket*, its place in the admission queue, from its arrival to its
//! decision. `admission.rs` reports votes and decisions here; this file tells the scheduler what is
//! free again, and wakes the requests that are admitted or refused.
//!
//! A connection is free at its branch's vote, unless the branch keeps it. The rows are free at the
//! last vote: from then on the transaction waits for no lock, so the next one cannot deadlock with
//! it, and can work while the decision is synced. Nothing is kept after the decision, so a branch
//! that stays in doubt blocks only the one transaction that waits for it in the database.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use foldhash::fast::RandomState;
use handfast_core::{
    id::RunId,
    transaction::Index,
    vote::{Refusal, Vote},
};
use handfast_node_base::platform::stored_texts::GidPhrase;
use tokio::sync::watch;

use super::{
    hidden::HiddenRows,
    line::TicketNumber,
    metrics::QueueMetrics,
    needs::Needs,
    scheduler::{Blocker, Event, Position, Scheduler},
};
use crate::model::refusal;

/// A line of callers may be this many times as long as the number of places that are still free.
/// One line then takes at most eight ninths of them, and short lines always find room (Choudhury
/// and Hahne 1998, "Dynamic queue length thresholds for shared-memory packet switches").
const LINE_PER_FREE_PLACE: usize = 8;

/// The first run of a branch, and its index.
type BranchKey = (RunId, Index);

/// The state of a ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Waiting,
    Admitted,
    Refused(Refusal),
    /// Its run collided and the next one has not started, or it runs its steps.
    Paused,
}

/// All tickets.
#[derive(Default)]
pub(super) struct Tickets {
    pub(super) scheduler: Scheduler,
    pub(super) metrics: QueueMetrics,
    hidden: HiddenRows,
    /// How many callers can wait, if that is limited.
    pub(super) places: Option<usize>,
    /// How many callers wait now.
    callers: usize,
    last: TicketNumber,
    all: HashMap<TicketNumber, Ticket, RandomState>,
    by_gid: HashMap<Arc<str>, TicketNumber, RandomState>,
    /// By the id of the transaction's first run, which stays the same when it runs again.
    by_run: HashMap<RunId, TicketNumber, RandomState>,
}

pub(super) struct Ticket {
    pub(super) gid: Arc<str>,
    pub(super) status: Status,
    /// The ticket is refused if it still waits at this time.
    pub(super) deadline: Option<Instant>,
    /// The name and the resource of each branch, while it waits and has no run.
    pub(super) branches: Vec<(String, String)>,
    needs: Needs,
    run: Option<RunId>,
    /// While it waits: since when, and the way to tell the end of the wait.
    waiting: Option<(Instant, watch::Sender<Status>)>,
    has_caller: bool,
    /// Branches that have not voted yes.
    unvoted: usize,
    /// Branches that are prepared, and have not answered the decision.
    prepared: usize,
    is_decided: bool,
    /// Whether it has given up its rows while the transaction's steps run.
    is_aside: bool,
    /// Whether it was admitted. If not, no branch was asked to prepare.
    pub(super) was_admitted: bool,
}

impl Tickets {
    /// Makes a ticket. It is admitted, waits, or is refused.
    pub(super) fn add(
        &mut self,
        gid: &Arc<str>,
        needs: Result<Needs, Refusal>,
        deadline: Instant,
        now: Instant,
    ) -> TicketNumber {
        self.last += 1;
        let number = self.last;
        let (status, needs) = match needs {
            Ok(needs) => (Status::Paused, needs),
            Err(never) => (Status::Refused(never), Needs::default()),
        };
        let ticket = Ticket {
            gid: Arc::clone(gid),
            status,
            deadline: Some(deadline),
            branches: Vec::new(),
            needs,
            run: None,
            waiting: None,
            has_caller: false,
            unvoted: 0,
            prepared: 0,
            is_decided: false,
            is_aside: false,
            was_admitted: false,
        };
        self.all.insert(number, ticket);
        self.by_gid.entry(Arc::clone(gid)).or_insert(number);
        self.resume(number, now);
        number
    }

    /// Puts a paused ticket in the queue, at the place that its age gives it.
    pub(super) fn resume(&mut self, number: TicketNumber, now: Instant) {
        let paused = self.all.get_mut(&number).filter(|ticket| ticket.status == Status::Paused);
        let Some(ticket) = paused else { return };
        ticket.add_hidden_rows(&self.hidden, number, now);
        let Needs { rows, connections, voters, .. } = &ticket.needs;
        (ticket.status, ticket.unvoted, ticket.prepared) = (Status::Waiting, *voters, 0);
        connections.iter().for_each(|one| self.scheduler.set_capacity(one.resource, one.capacity));
        let rows = rows.iter().map(|(row, _)| *row).collect();
        let connections = connections.iter().map(|one| one.resource).collect();
        self.scheduler.add(number, (rows, connections), ticket.deadline, now);
        self.settle(now);
        if let Some(ticket) = self.all.get_mut(&number).filter(|it| it.status == Status::Waiting) {
            ticket.waiting.get_or_insert_with(|| (now, watch::Sender::new(Status::Waiting)));
        }
    }

    /// Learns from the branches that wait for each other in a database. Waiting tickets that turn
    /// out to want a hot row then wait for it.
    pub(super) fn learn(&mut self, waits: &[(BranchKey, BranchKey)], now: Instant) {
        let features = |(run, branch): BranchKey| {
            let ticket = self.by_run.get(&run).and_then(|number| self.all.get(number));
            let mut all = ticket.into_iter().flat_map(|ticket| &ticket.needs.features);
            all.find(|one| one.0 == branch).map(|one| one.1.clone()).unwrap_or_default()
        };
        if !self.hidden.learn(waits, features, now) {
            return;
        }
        let mut moved = Vec::new();
        for (&number, ticket) in &mut self.all {
            if ticket.status == Status::Waiting && ticket.add_hidden_rows(&self.hidden, number, now)
            {
                ticket.status = Status::Paused;
                self.scheduler.remove(number);
                moved.push(number);
            }
        }
        moved.sort_unstable();
        moved.into_iter().for_each(|number| self.resume(number, now));
    }

    pub(super) fn get(&self, number: TicketNumber) -> Option<&Ticket> {
        self.all.get(&number)
    }

    pub(super) fn of_gid(&self, gid: &str) -> Option<TicketNumber> {
        self.by_gid.get(gid).copied()
    }

    pub(super) fn of_run(&self, first: RunId) -> Option<TicketNumber> {
        self.by_run.get(&first).copied()
    }

    /// Notes that a request waits with its ticket, or refuses it if too many do.
    pub(super) fn add_caller(&mut self, number: TicketNumber, branches: Vec<(String, String)>) {
        let Some(position) = self.scheduler.position(number) else { return };
        let free = self.places.map(|places| places.saturating_sub(self.callers));
        if free.is_some_and(|free| position.ahead > free * LINE_PER_FREE_PLACE) {
            return self.refuse(number, "and the queue is full (`limits.requests_max`)");
        }
        let Some(ticket) = self.all.get_mut(&number) else { return };
        (ticket.has_caller, ticket.branches) = (true, branches);
        self.callers += 1;
    }

    /// Hands a ticket to its run.
    pub(super) fn begun(&mut self, number: TicketNumber, run: RunId) {
        let Some(ticket) = self.all.get_mut(&number) else { return };
        self.callers -= usize::from(std::mem::take(&mut ticket.has_caller));
        ticket.run = Some(run);
        self.by_run.insert(run, number);
    }

    /// Refuses a ticket if it still waits.
    pub(super) fn refuse(&mut self, number: TicketNumber, why: &str) {
        let Some(position) = self.scheduler.position(number) else { return };
        self.scheduler.remove(number);
        let now = Instant::now();
        self.end_wait_with_refusal(number, position, why, now);
        self.settle(now);
    }

    /// Refuses all requests that wait.
    pub(super) fn refuse_callers(&mut self, why: &str) {
        let callers = self.all.iter().filter(|(_, ticket)| ticket.has_caller);
        let mut callers: Vec<_> = callers.map(|(number, _)| *number).collect();
        callers.sort_unstable();
        callers.into_iter().rev().for_each(|number| self.refuse(number, why));
    }

    pub(super) fn voted(&mut self, number: TicketNumber, branch: Index, vote: &Vote) {
        let admitted = self.all.get_mut(&number).filter(|ticket| ticket.status == Status::Admitted);
        let Some(ticket) = admitted else { return };
        let may_be_prepared = matches!(vote, Vote::Yes(_) | Vote::Lost(_));
        let connection = ticket.needs.connections.iter().find(|one| one.branch == branch);
        if let Some(connection) = connection.filter(|one| !(one.is_kept && may_be_prepared)) {
            self.scheduler.release_connection(number, connection.resource);
        }
        // After a vote no, the rows are kept, because the transaction may run again at once.
        if matches!(vote, Vote::Yes(_) | Vote::ReadOnly) {
            ticket.unvoted = ticket.unvoted.saturating_sub(1);
            ticket.prepared += usize::from(may_be_prepared);
            if ticket.unvoted == 0 && !ticket.needs.keeps_rows {
                self.scheduler.release_rows(number);
            }
        }
        self.settle(Instant::now());
    }

    /// Gives a ticket back at the decision, unless it must keep its rows until its prepared
    /// branches have answered.
    pub(super) fn decided(&mut self, number: TicketNumber) {
        match self.all.get_mut(&number) {
            Some(ticket) if ticket.needs.keeps_rows && ticket.prepared > 0 => {
                ticket.is_decided = true;
            }
            // A ticket that was never admitted stays until the run is closed, as the proof that
            // nothing has to be rolled back.
            Some(ticket) if !ticket.was_admitted => {
                self.scheduler.remove(number);
                let aborted = refusal("aborted", "it was aborted in the queue");
                let now = Instant::now();
                self.end_wait(number, Status::Refused(aborted), now);
                self.settle(now);
            }
            _ => self.remove(number),
        }
    }

    /// A branch answered the decision, in whatever way.
    pub(super) fn acked(&mut self, number: TicketNumber) {
        if let Some(ticket) = self.all.get_mut(&number).filter(|ticket| ticket.is_decided) {
            ticket.prepared -= 1;
            self.decided(number);
        }
    }

    /// Takes everything back from a transaction whose run collided. From now on only the machine's
    /// timeout ends its waits.
    pub(super) fn pause(&mut self, number: TicketNumber, resumes_at_once: bool) {
        let Some(ticket) = self.all.get_mut(&number) else { return };
        (ticket.status, ticket.deadline) = (Status::Paused, None);
        self.scheduler.remove(number);
        match resumes_at_once {
            true => self.resume(number, Instant::now()),
            false => self.settle(Instant::now()),
        }
    }

    pub(super) fn remove(&mut self, number: TicketNumber) {
        let Some(Ticket { gid, run, has_caller, .. }) = self.all.remove(&number) else { return };
        self.callers -= usize::from(has_caller);
        run.map(|run| self.by_run.remove(&run));
        if self.of_gid(&gid) == Some(number) {
            self.by_gid.remove(&gid);
        }
        self.scheduler.remove(number);
        self.settle(Instant::now());
    }

    /// Takes the rows back from a transaction until its steps are done.
    pub(super) fn step_aside(&mut self, number: TicketNumber) {
        // Equal requests may wait with this ticket.
        self.end_wait(number, Status::Admitted, Instant::now());
        self.pause(number, false);
        if let Some(ticket) = self.all.get_mut(&number) {
            (ticket.is_aside, ticket.was_admitted) = (true, false);
        }
    }

    pub(super) fn is_aside(&self, number: TicketNumber) -> bool {
        self.get(number).is_some_and(|ticket| ticket.is_aside)
    }

    /// Puts a ticket that stepped aside in the queue again. Its needs may depend on its steps.
    pub(super) fn come_back(
        &mut self,
        number: TicketNumber,
        needs: Result<Needs, Refusal>,
        deadline: Instant,
        now: Instant,
    ) -> Option<TicketNumber> {
        let ticket = self.all.get_mut(&number)?;
        (ticket.is_aside, ticket.deadline) = (false, Some(deadline));
        match needs {
            Ok(needs) => ticket.needs = needs,
            Err(never) => ticket.status = Status::Refused(never),
        }
        self.resume(number, now);
        Some(number)
    }

    /// The branch that has to wait, and for what.
    pub(super) fn waits_for(&self, number: TicketNumber) -> Option<(Index, String)> {
        self.describe(number, self.scheduler.position(number)?)
    }

    fn describe(&self, number: TicketNumber, position: Position) -> Option<(Index, String)> {
        let needs = &self.all.get(&number)?.needs;
        let ahead = position.ahead;
        Some(match position.blocker {
            Blocker::Row(id, holder) => {
                let (_, branch) = needs.rows.iter().find(|(row, _)| row.id == id)?;
                let others = match self.all.get(&holder) {
                    Some(holder) => GidPhrase::RowHolder.write(&holder.gid, ahead),
                    None => format!("{ahead} queued transactions"),
                };
                (*branch, others + " that use the same row")
            }
            Blocker::Connection(resource) => {
                let busy = needs.connections.iter().find(|one| one.resource == resource)?;
                let running = busy.capacity;
                let text = format!(
                    "{running} running and {ahead} queued transactions that use the connections \
                     of its resource (`connections_max`)"
                );
                (busy.branch, text)
            }
        })
    }

    /// Lets the scheduler move its lines, and wakes the tickets that it admits or refuses.
    fn settle(&mut self, now: Instant) {
        self.scheduler.settle(now);
        while let Some(event) = self.scheduler.events.pop() {
            match event {
                Event::Admitted(number) => self.end_wait(number, Status::Admitted, now),
                Event::TooLate(number, position, wait) => {
                    let wait = Duration::from_millis(wait.as_millis() as u64);
                    let why = format!("which would take {wait:?}, too long for its `timeout_ms`");
                    self.end_wait_with_refusal(number, position, &why, now);
                }
            }
        }
    }

    fn end_wait_with_refusal(
        &mut self,
        number: TicketNumber,
        position: Position,
        why: &str,
        now: Instant,
    ) {
        self.metrics.refused(position.blocker);
        let (branch, others) = self.describe(number, position).unwrap_or_default();
        let message = format!("`branches[{branch}]` has to wait for {others}, {why}");
        self.end_wait(number, Status::Refused(refusal("timeout", &message)), now);
    }

    fn end_wait(&mut self, number: TicketNumber, status: Status, now: Instant) {
        let Some(ticket) = self.all.get_mut(&number) else { return };
        self.callers -= usize::from(std::mem::take(&mut ticket.has_caller));
        if let Some((since, listeners)) = ticket.waiting.take() {
            self.metrics.waited(now.duration_since(since));
            listeners.send_replace(status.clone());
        }
        ticket.was_admitted |= status == Status::Admitted;
        ticket.status = status;
    }
}

impl Ticket {
    /// Adds the learnt rows that it wants; returns whether one of them is new.
    fn add_hidden_rows(&mut self, hidden: &HiddenRows, number: TicketNumber, now: Instant) -> bool {
        let Needs { rows, features, .. } = &mut self.needs;
        let before = rows.len();
        for (branch, features) in features.iter() {
            let row = hidden.row(features, number, now);
            let new = row.filter(|row| rows.iter().all(|(known, _)| known.id != row.id));
            rows.extend(new.map(|row| (row, *branch)));
        }
        rows.len() > before
    }

    /// A receiver that learns how the wait ends; `None` if the ticket does not wait.
    pub(super) fn listen(&self) -> Option<watch::Receiver<Status>> {
        self.waiting.as_ref().map(|(_, listeners)| listeners.subscribe())
    }

    pub(super) fn has_run(&self) -> bool {
        self.run.is_some()
    }
}
