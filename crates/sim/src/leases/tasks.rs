//! When a role can take its next step, and what that does.

use super::{
    Action, Check, Cut, Lease, Memory, Mistake, Primary, Row, State, Step, Trouble, Way, Work,
    machine::Event,
};

/// The application, or a task of the node. All run at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The application, and the node's work on its requests.
    Application,
    /// The same after it has given up.
    GiveUp,
    /// Ends the run early.
    Abort,
    /// Reads the marks of the first database.
    ReadFirst,
    /// Reads those of the second.
    ReadSecond,
    /// Ends what is left under the lease, and then the lease.
    EndLease,
    /// The orphan search of the first database.
    FirstOrphan,
    /// That of the second.
    SecondOrphan,
    /// `handfast loss end`.
    EndLost,
    /// Opens a cut.
    Cut,
}

pub(super) const ROLES: [Role; 10] = [
    Role::Application,
    Role::GiveUp,
    Role::Abort,
    Role::ReadFirst,
    Role::ReadSecond,
    Role::EndLease,
    Role::FirstOrphan,
    Role::SecondOrphan,
    Role::EndLost,
    Role::Cut,
];

/// The place of a role that takes no more steps.
const STOPPED: u8 = u8::MAX;

/// How far a role has come, and what it has seen on its way.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Task {
    at: u8,
    /// The decision that it is about to bring or carry out: whether it is commit.
    commits: Option<bool>,
    found: Option<Found>,
    has_second: bool,
    /// Whether the databases' clocks were past the deadline when it listed their branches.
    is_past: bool,
    /// Whether it is to end the run. For a cut: whether it has found a lease.
    is_due: bool,
}

/// A commit that is not recorded yet.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Found {
    has_second: bool,
    marks: [bool; 2],
}

impl Check {
    fn step_of(&self, state: &State, role: Role) -> Option<Step> {
        self.steps[role as usize].get(usize::from(state.tasks[role as usize].at)).copied()
    }

    pub(super) fn next_step(&self, state: &State, role: Role) -> Option<Action> {
        let step = self.step_of(state, role)?;
        let may_go_on = state.tasks[role as usize].at > 0 || self.may_begin(state, role);
        (may_go_on && self.can_take(state, step)).then_some(Action::Take(role, step))
    }

    fn may_begin(&self, state: &State, role: Role) -> bool {
        match role {
            Role::GiveUp => self.may_have(state, Trouble::GiveUp) && state.told.is_none(),
            Role::Abort => self.may_have(state, Trouble::Abort) && state.has_lease(),
            Role::Cut => self.may_have(state, Trouble::Cut),
            // One task reads both.
            Role::ReadFirst | Role::ReadSecond => {
                let is_idle = |role| state.tasks[role as usize].at == 0;
                state.has_lease() && is_idle(Role::ReadFirst) && is_idle(Role::ReadSecond)
            }
            Role::EndLease => state.has_lease(),
            Role::EndLost => state.lease == Lease::Lost,
            Role::Application | Role::FirstOrphan | Role::SecondOrphan => true,
        }
    }

    fn can_take(&self, state: &State, step: Step) -> bool {
        let (databases, node) = (state.databases, &state.node);
        match step {
            _ if state.is_at_old_primary(step) => true,
            Step::Begin(at) => {
                let database = databases[at];
                let may_write = database.primary == Primary::Writable
                    || self.is_wrong(Mistake::BeginsAtOldPrimary);
                may_write && !state.is_late && database.row.is_none() && !database.is_restored
            }
            Step::CheckTime(at) => {
                let is_held = at == 0 && self.case.way.decides() && state.cut.holds_decisions;
                databases[at].work == Work::Open && !state.is_late && !is_held
            }
            Step::Prepare(at) => databases[at].work == Work::InTime,
            Step::Decide => databases[0].work == Work::InTime,
            Step::Commit(at) => {
                let is_prepared = databases[at].work == Work::Prepared;
                if self.case.way.decides() { is_prepared } else { state.told == Some(true) }
            }
            // A later one may miss the last read.
            Step::Report => state.lease == Lease::Open,
            Step::Respond => {
                let is_held = state.is_held_at_gate(0) || state.is_held_at_gate(1);
                node.commits().is_some() && (!is_held || self.is_wrong(Mistake::PassesGate))
            }
            Step::Suspect(at) => {
                let may_presume =
                    state.lease == Lease::Ended || self.is_wrong(Mistake::PresumesAbort);
                let is_active = node.is_undecided() || state.calls[at].is_some();
                let may_judge = !is_active && (may_presume || node.commits().is_some());
                databases[at].work == Work::Prepared && may_judge
            }
            // The node writes no gate to a read-only database.
            Step::Prevent => {
                databases[0].primary != Primary::ReadOnly || databases[0].work == Work::Prepared
            }
            Step::FindLost => databases.iter().any(|one| one.work == Work::Prepared),
            Step::Hold => databases[0].work != Work::InTime || !self.case.way.decides(),
            Step::Release => state.cut.closed == [false; 2],
            _ => true,
        }
    }

    /// Whether a role has nothing to do in a step.
    fn passes(&self, role: Role, task: Task, step: Step) -> bool {
        let may_end = task.is_past || self.is_wrong(Mistake::EndsEarly);
        match (role, step) {
            (_, Step::ReadOther | Step::Record) => task.found.is_none(),
            (_, Step::Bring | Step::Finish(_)) => task.commits.is_none(),
            (Role::GiveUp, Step::Admit) => task.is_due,
            (Role::Application, Step::Open) => task.commits.is_none(),
            (Role::Abort | Role::EndLost, _) => false,
            (_, Step::Prevent | Step::FindSecond | Step::Read(_) | Step::Abort)
            | (Role::Cut, Step::Hold | Step::ReadUnheard(_)) => !task.is_due,
            (Role::EndLease, Step::ReadUnheard(_) | Step::EndLease) => !may_end,
            _ => false,
        }
    }

    pub(super) fn take(&self, state: &mut State, role: Role, step: Step) {
        let mut task = state.tasks[role as usize];
        match role {
            Role::Abort => state.have(Trouble::Abort),
            Role::Cut => state.have(Trouble::Cut),
            _ => {}
        }
        self.as_application(state, (role, &mut task), step);
        self.as_reader(state, &mut task, step);
        self.as_ender(state, &mut task, step);
        self.as_other(state, &mut task, step);
        task.at += 1;
        if role == Role::Application && state.has_had(Trouble::GiveUp) {
            task = Task { at: STOPPED, ..Task::default() };
        }
        state.tasks[role as usize] = task;
    }

    /// Moves each role past the steps in which it has nothing to do, so that fewer states differ.
    /// The first decision holds, so it does not matter what is found after it.
    pub(super) fn simplify(&self, state: &mut State) {
        use Step::{Abort, FindSecond, Read, ReadUnheard};
        let is_decided = state.node.commits().is_some();
        if is_decided {
            state.memory = Memory { is_heard: true, is_reported: false };
        }
        for ((role, steps), task) in ROLES.into_iter().zip(&self.steps).zip(&mut state.tasks) {
            if task.at == 0 {
                continue;
            }
            if is_decided {
                (task.found, task.has_second) = (None, false);
            }
            while let Some(step) = steps.get(usize::from(task.at)) {
                let is_in_vain = matches!(step, Read(_) | ReadUnheard(_) | FindSecond | Abort);
                if !(is_decided && is_in_vain || self.passes(role, *task, *step)) {
                    break;
                }
                task.is_due &= *step != Abort;
                task.at += 1;
            }
            if usize::from(task.at) == steps.len() {
                let at = if role == Role::Application { STOPPED } else { 0 };
                *task = Task { at, ..Task::default() };
            }
        }
    }

    /// The node's tasks die with it, and the application repeats its request.
    pub(super) fn restart_tasks(&self, state: &mut State) {
        let is_admitted =
            matches!(self.step_of(state, Role::Application), Some(Step::Bring | Step::Open));
        let at = state.tasks[0].at.saturating_sub(is_admitted.into());
        state.tasks = Default::default();
        state.tasks[0].at = at;
    }

    fn as_application(&self, state: &mut State, (role, task): (Role, &mut Task), step: Step) {
        match step {
            _ if state.is_at_old_primary(step) => {}
            Step::Begin(at) if state.databases[at].primary == Primary::Replaced => {
                state.databases[at].primary = Primary::ReplacedWithSession;
            }
            Step::Begin(at) => state.databases[at].work = Work::Open,
            Step::CheckTime(at) => state.databases[at].work = Work::InTime,
            Step::Prepare(at) => state.databases[at].work = Work::Prepared,
            Step::Decide => {
                (state.databases[0].work, state.databases[0].row) = (Work::None, Some(Row::Mark));
            }
            Step::Commit(at) => _ = state.databases[at].finish(true),
            Step::Succeed if !state.has_had(Trouble::GiveUp) => state.told = Some(true),
            Step::Report => state.memory.is_reported = !state.memory.is_heard,
            Step::GiveUp => {
                state.have(Trouble::GiveUp);
                let mut done = self.steps[0].iter().take(usize::from(state.tasks[0].at) + 1);
                let is_decide_sent = done.any(|step| *step == Step::Decide);
                task.is_due = is_decide_sent && state.has_lease();
            }
            Step::Admit if state.has_lease() => {
                task.commits = Some(role == Role::Application && state.lease == Lease::Open);
                state.memory.is_heard = true;
            }
            Step::Bring => {
                let commits = task.commits.take() == Some(true);
                let has_second = self.case.way != Way::OneDecides;
                self.turn(state, Event::Leased { commits, has_second, is_applied: false });
            }
            Step::Open => {
                task.commits = None;
                self.turn(state, Event::Open);
            }
            Step::CommitOpen => self.turn(state, Event::Commit),
            Step::Respond => state.told = state.told.or(state.node.commits()),
            _ => {}
        }
    }

    fn as_reader(&self, state: &mut State, task: &mut Task, step: Step) {
        let marks = state.databases.map(super::Database::has_mark);
        match (step, &mut task.found) {
            (Step::ReadUnheard(_), _) if state.memory.is_heard => {}
            (Step::Read(at) | Step::ReadUnheard(at), found) if marks[at] => {
                let is_named =
                    self.case.way == Way::FirstDecides && !self.is_wrong(Mistake::NoRowOfSecond);
                *found = Some(Found { has_second: at > 0 || is_named, marks: [at == 0, at > 0] });
            }
            (Step::ReadUnheard(0), found) if state.memory.is_reported => {
                *found = Some(Found::default());
            }
            (Step::ReadUnheard(0), _) if self.is_wrong(Mistake::GateIsHeard) => {
                state.memory.is_heard = state.databases[0].row == Some(Row::Gate);
            }
            (Step::ReadOther, Some(found)) => {
                let looks = !found.marks[0] && !self.is_wrong(Mistake::ReportHasNoSecond);
                found.has_second |= looks && marks[1];
                found.marks[0] |= marks[0];
                found.marks[1] |= found.has_second && marks[1];
            }
            (Step::Record, Some(Found { has_second, marks })) => {
                let (has_second, is_applied) =
                    (*has_second, marks[0] && (!*has_second || marks[1]));
                self.turn(state, Event::Leased { commits: true, has_second, is_applied });
                (task.found, state.memory.is_heard) = (None, true);
            }
            _ => {}
        }
    }

    fn as_ender(&self, state: &mut State, task: &mut Task, step: Step) {
        let (is_heard, is_closed) = (state.memory.is_heard, state.lease != Lease::Open);
        let is_prepared = state.databases[0].work == Work::Prepared;
        match step {
            Step::Prevent if !is_prepared || self.is_wrong(Mistake::PreventsPrepared) => {
                state.databases[0].finish(false);
            }
            Step::FindSecond => task.has_second = state.databases[1].work != Work::None,
            Step::Abort => {
                let has_second = std::mem::take(&mut task.has_second);
                self.turn(state, Event::Leased { commits: false, has_second, is_applied: false });
                (task.is_due, state.memory.is_heard) = (false, true);
            }
            Step::Close if !is_closed => state.lease = Lease::Closed,
            Step::List(at) => {
                let database = state.databases[at];
                task.is_past = state.is_late && (at == 0 || task.is_past);
                task.is_due |= database.is_open() && state.is_late && !is_heard
                    || database.work == Work::Prepared && (is_closed || !is_heard);
            }
            Step::Clear if is_closed && (task.is_past || self.is_wrong(Mistake::ClearsEarly)) => {
                state.lease = Lease::Cleared;
            }
            Step::EndLease => state.lease = Lease::Ended,
            _ => {}
        }
    }

    fn as_other(&self, state: &mut State, task: &mut Task, step: Step) {
        match step {
            Step::ReadLog(at) if !state.node.is_undecided() && state.calls[at].is_none() => {
                task.commits =
                    Some(state.node.commits() == Some(true) && at < state.node.branches());
            }
            Step::FindMark => task.commits = Some(state.databases.iter().any(|it| it.has_mark())),
            Step::Finish(at) if state.databases[at].work == Work::Prepared => {
                state.databases[at].finish(task.commits == Some(true));
            }
            Step::BeginCut => {
                let has_lease = matches!(state.lease, Lease::Open | Lease::Closed);
                task.is_due = has_lease && self.case.way.may_decide();
            }
            Step::Hold => state.cut.holds_decisions = true,
            Step::CloseGates => state.cut.closed = [true; 2],
            Step::Release => state.cut = Cut::default(),
            _ => {}
        }
    }
}
