//! Sessions that their application commits itself, under a gid of the node or a leased one.
//!
//! One transaction runs on the production machine. The application and each task of the node follow
//! a list of steps, in which every question to a database and every record is a step of its own.
//! The application may stop for ever before any step. The node's clock is not tied to that of the
//! databases.

mod invariants;
mod machine;
mod steps;
mod tasks;

pub use self::{invariants::NAMES, steps::Step, tasks::Role};
use self::{
    machine::{Call, Event, Node},
    tasks::{ROLES, Task},
};
use crate::{
    explore::{Model, Violation},
    turns::{Interned, Turns},
};

/// How a transaction runs, and what may go wrong.
#[derive(Clone, Copy)]
pub struct Case {
    /// How it runs.
    pub way: Way,
    /// Each happens once at most.
    pub troubles: &'static [Trouble],
    /// A known mistake.
    pub mistake: Option<Mistake>,
}

/// Who names a transaction, and who decides. All but one have two databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// It opens at the node, without a lease.
    Opened,
    /// Its gid is leased, and the node decides.
    Leased,
    /// Its first database may decide, but it is opened after its sessions have begun.
    OpenedMidway,
    /// Its only database decides.
    OneDecides,
    /// Its first database decides.
    FirstDecides,
}

/// What may happen besides the end of the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The node dies, and is started again.
    Crash,
    /// The node ends the run early: for an operator, a deadlock or its deadline.
    Abort,
    /// The application gives up, and asks the node. Its last statement may still arrive.
    GiveUp,
    /// A cut opens in both databases.
    Cut,
    /// A database fails over or is restored, and loses its newest commits.
    Restore,
    /// The node loses its log.
    LostLog,
    /// An operator makes a database read-only, waits for its transactions, and promotes a standby.
    SwitchOver,
}

/// A mistake of the node or of the application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// A role leaves out a step.
    Skips(Role, Step),
    /// A role takes the first of these steps just before the second.
    Early(Role, Step, Step),
    /// Preventing a decision rolls back a prepared first branch.
    PreventsPrepared,
    /// The orphan search takes the branches of a lease, or of a lost log, for orphans.
    PresumesAbort,
    /// A lease ends by the node's clock alone.
    EndsEarly,
    /// Cuts leave out a lease by the node's clock alone.
    ClearsEarly,
    /// The response to a `:commit` does not wait for a cut.
    PassesGate,
    /// No row names the second database.
    NoRowOfSecond,
    /// A name whose gate has no mark is not read again.
    GateIsHeard,
    /// A report without a mark is recorded without a look for a second branch.
    ReportHasNoSecond,
    /// A `begin` on an open connection does not see that its database was made read-only.
    BeginsAtOldPrimary,
}

/// A case, as a model.
pub struct Check {
    case: Case,
    /// By role.
    steps: [Vec<Step>; ROLES.len()],
    turns: Turns<Node, Event, Vec<(usize, Call)>>,
}

/// Everything that decides what can happen next.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct State {
    node: Interned<Node>,
    /// What the machine has asked of each database.
    calls: [Option<Call>; 2],
    databases: [Database; 2],
    /// Whether the deadline has passed by the databases' clocks.
    is_late: bool,
    lease: Lease,
    memory: Memory,
    cut: Cut,
    tasks: [Task; ROLES.len()],
    /// The outcome that the application has returned: whether it is commit.
    told: Option<bool>,
    /// The troubles that have happened, a bit for each.
    had: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Database {
    work: Work,
    row: Option<Row>,
    /// It has lost commits, and takes no `begin` of this lease.
    is_restored: bool,
    primary: Primary,
}

/// The server to which the application is connected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Primary {
    #[default]
    Writable,
    ReadOnly,
    /// The database is at another server now.
    Replaced,
    /// A session has begun after that. Its statements succeed, and never reach the database.
    ReplacedWithSession,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Work {
    #[default]
    None,
    Open,
    /// It has passed the check of its deadline. If it is to decide, it shares the cuts' lock.
    InTime,
    Prepared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Row {
    Mark,
    /// A gate without a mark: the branch can never begin.
    Gate,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Lease {
    Open,
    Closed,
    /// It is closed, and cuts leave it out.
    Cleared,
    Ended,
    /// It is from before the loss of the log.
    Lost,
}

/// What the node knows of the name until it dies.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Memory {
    is_heard: bool,
    is_reported: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Cut {
    holds_decisions: bool,
    /// The gates at which its snapshot is not open yet.
    closed: [bool; 2],
    /// Whether the commits came to the gates after it.
    is_first: bool,
    /// Whether each snapshot has the transaction.
    shows: [Option<bool>; 2],
}

/// One thing that can happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A role takes its next step.
    Take(Role, Step),
    /// A database answers the machine's call.
    Answer(usize),
    /// A session ends unprepared: its application rolls back or dies, or its time is over.
    End(usize),
    /// The deadline passes by the databases' clocks.
    Late,
    /// The deadline of an open transaction passes by the node's clock.
    Deadline,
    /// The cut opens its snapshot in a database.
    Snapshot(usize),
    /// The node dies, and is started again.
    Crash,
    /// The same without its log.
    LoseLog,
    /// A database loses the branch.
    Lose(usize),
    /// A database loses the commit of a prepared branch.
    LoseCommit(usize),
    /// A switch-over makes a database read-only.
    MakeReadOnly(usize),
    /// It promotes a standby that has all commits.
    Promote(usize),
}

impl Way {
    fn databases(self) -> usize {
        if self == Self::OneDecides { 1 } else { 2 }
    }

    fn decides(self) -> bool {
        matches!(self, Self::OneDecides | Self::FirstDecides)
    }

    fn may_decide(self) -> bool {
        self.decides() || self == Self::OpenedMidway
    }
}

impl Database {
    fn has_mark(self) -> bool {
        self.row == Some(Row::Mark)
    }

    fn is_open(self) -> bool {
        matches!(self.work, Work::Open | Work::InTime)
    }

    /// Returns whether the branch has ended so.
    fn finish(&mut self, commits: bool) -> bool {
        if !commits {
            self.work = Work::None;
            self.row.get_or_insert(Row::Gate);
        } else if self.work == Work::Prepared {
            (self.work, self.row) = (Work::None, Some(Row::Mark));
        }
        self.has_mark() == commits
    }
}

impl State {
    fn has_had(&self, trouble: Trouble) -> bool {
        self.had & (1 << trouble as u8) != 0
    }

    fn have(&mut self, trouble: Trouble) {
        self.had |= 1 << trouble as u8;
    }

    fn has_lease(&self) -> bool {
        !matches!(self.lease, Lease::Ended | Lease::Lost)
    }

    /// Whether a step is a statement of a session that has begun at a replaced server.
    fn is_at_old_primary(&self, step: Step) -> bool {
        let at = match step {
            Step::CheckTime(at) | Step::Prepare(at) | Step::Commit(at) => at,
            Step::Decide => 0,
            _ => return false,
        };
        self.databases[at].primary == Primary::ReplacedWithSession
    }

    fn is_held_at_gate(&self, at: usize) -> bool {
        self.cut.is_first && self.cut.closed[at]
    }
}

impl Check {
    /// The model of a case.
    pub fn new(case: Case) -> Self {
        Self { case, steps: ROLES.map(|role| steps::of(role, case)), turns: Turns::default() }
    }

    fn may_have(&self, state: &State, trouble: Trouble) -> bool {
        self.case.troubles.contains(&trouble) && !state.has_had(trouble)
    }

    fn is_wrong(&self, mistake: Mistake) -> bool {
        self.case.mistake == Some(mistake)
    }

    fn restart(&self, state: &mut State) {
        (state.calls, state.memory, state.cut) = Default::default();
        if state.has_lease() {
            state.lease = Lease::Open;
        }
        self.restart_tasks(state);
        self.turn(state, Event::Restart);
    }
}

impl Model for Check {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        vec![State {
            node: self.turns.intern(Node::default()),
            calls: [None; 2],
            databases: Default::default(),
            is_late: false,
            lease: if self.case.way == Way::Opened { Lease::Ended } else { Lease::Open },
            memory: Memory::default(),
            cut: Cut::default(),
            tasks: Default::default(),
            told: None,
            had: 0,
        }]
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let mut actions = Vec::with_capacity(16);
        actions.extend(ROLES.into_iter().filter_map(|role| self.next_step(state, role)));
        let mut add = |can_be: bool, action| actions.extend(can_be.then_some(action));
        for (at, database) in state.databases.into_iter().enumerate() {
            let commits = state.calls[at] == Some(Call::Commit);
            let is_held = commits && state.is_held_at_gate(at);
            add(state.calls[at].is_some() && !is_held, Action::Answer(at));
            add(state.cut.closed[at] && (!commits || is_held), Action::Snapshot(at));
            add(database.is_open(), Action::End(at));
            add(self.may_have(state, Trouble::SwitchOver), Action::MakeReadOnly(at));
            let is_drained = database.primary == Primary::ReadOnly && database.work == Work::None;
            add(is_drained, Action::Promote(at));
            if self.may_have(state, Trouble::Restore) {
                add(database.has_mark() || database.work == Work::Prepared, Action::Lose(at));
                let was_prepared = at > 0 || !self.case.way.decides();
                add(database.has_mark() && was_prepared, Action::LoseCommit(at));
            }
        }
        add(!state.is_late, Action::Late);
        add(state.node.live.voting.is_some(), Action::Deadline);
        add(self.may_have(state, Trouble::Crash), Action::Crash);
        add(self.may_have(state, Trouble::LostLog), Action::LoseLog);
        actions
    }

    fn next(&self, state: &State, action: &Action) -> State {
        let mut state = state.clone();
        match *action {
            Action::Take(role, step) => self.take(&mut state, role, step),
            Action::Answer(at) => self.answer(&mut state, at),
            Action::End(at) => state.databases[at].work = Work::None,
            Action::Late => state.is_late = true,
            Action::Deadline => self.turn(&mut state, Event::Deadline),
            Action::Snapshot(at) => {
                state.cut.closed[at] = false;
                state.cut.shows[at] = Some(state.databases[at].has_mark());
            }
            Action::Crash => {
                state.have(Trouble::Crash);
                self.restart(&mut state);
            }
            Action::LoseLog => {
                state.have(Trouble::LostLog);
                (state.node, state.lease) = (self.turns.intern(Node::default()), Lease::Lost);
                self.restart(&mut state);
            }
            Action::Lose(at) | Action::LoseCommit(at) => {
                state.have(Trouble::Restore);
                let work = if *action == Action::Lose(at) { Work::None } else { Work::Prepared };
                state.databases[at] =
                    Database { work, row: None, is_restored: true, ..state.databases[at] };
            }
            Action::MakeReadOnly(at) => {
                state.have(Trouble::SwitchOver);
                state.databases[at].primary = Primary::ReadOnly;
            }
            Action::Promote(at) => state.databases[at].primary = Primary::Replaced,
        }
        self.simplify(&mut state);
        state
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        invariants::check(self.case.way, state)
    }

    fn is_settled(&self, state: &State) -> bool {
        let is_free = state.databases.iter().all(|one| one.work == Work::None);
        is_free && !state.has_lease() && state.calls == [None; 2] && !state.node.is_undecided()
    }

    /// The end must not need the application: it may be dead, or paused for ever.
    fn is_fault(&self, action: &Action) -> bool {
        match action {
            Action::Take(role, _) => matches!(role, Role::Application | Role::GiveUp | Role::Abort),
            Action::Crash
            | Action::LoseLog
            | Action::Lose(_)
            | Action::LoseCommit(_)
            | Action::MakeReadOnly(_) => true,
            _ => false,
        }
    }
}
