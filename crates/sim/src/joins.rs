//! One transaction through several services: a caller, the services that it calls, and the node.
//!
//! The production machine runs over a log that loses what was not synced, and that may be replaced
//! by a backup. The caller, the services and the operator follow the manual, but at any moment, or
//! never. So a request or response that is lost is one that never arrives, and the caller's block
//! may end while its calls still run.

mod books;
mod clients;
mod node;
mod restore;

use std::cell::RefCell;

use handfast_core::transaction::{Index, Timer, Transaction};

pub use self::books::NAMES;
use self::{
    books::Books,
    clients::{Caller, Handler, Response},
    node::{Call, Node},
    restore::{Backup, Operation},
};
use crate::{
    explore::{Model, Violation},
    mutants::Functions,
    sorted::SortedSet,
    world::Budget,
};

/// The caller is party 0, and each call is one more. A party has one resource.
type Party = u8;

const CALLER: Party = 0;

/// The work of a transaction, and what may go wrong.
#[derive(Clone)]
pub struct Case {
    /// The caller's own branch, and then the branch that each called service adds.
    pub parts: Vec<Part>,
    /// `crashes` of the node, and `duplicates` of the calls. Other faults have no limit.
    pub budget: Budget,
    /// Whether the node may be restored from a backup.
    pub restores: bool,
    /// The functions of the machine.
    pub machine: &'static Functions<Transaction>,
    /// A known mistake outside of the machine.
    pub mistake: Option<Mistake>,
}

/// A kind of branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Its party prepares it, and its commit leaves a mark.
    Session,
    /// The node sends it after the commit. It leaves no mark.
    Delivery,
}

/// A mistake of the caller's SDK, or of the node after a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// The caller commits if any call has had its response.
    ChecksOneResponse,
    /// A response without `Handfast-Joined` accounts for its call.
    ToleratesUnjoined,
    /// The caller can commit a transaction that was open at the backup.
    RestoredBlockCommits,
    /// An operator's retry lets such a transaction continue.
    RestoredBlockContinues,
    /// A called service can abort such a transaction.
    TicketAbortsRestoredBlock,
    /// A transaction that opens with a session passes the hold, unless that session has a mark.
    SessionPassesHold,
}

/// The situations that every check should reach.
pub const SITUATIONS: [&str; 6] = [
    "committed",
    "aborted: caller_abort",
    "aborted: deadline",
    "a call without a response",
    "an unjoined response",
    "a late call is refused",
];

/// A case, as a model.
pub struct Check {
    case: Case,
    reached: RefCell<SortedSet<String>>,
}

/// Everything that decides what can happen next.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct State {
    node: Node,
    backup: Backup,
    books: Books,
    caller: Caller,
    /// The calls whose requests are under way, in ascending order.
    requests: Vec<Party>,
    handlers: SortedSet<Handler>,
    responses: SortedSet<Response>,
    left: Budget,
}

/// One thing that can happen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The caller adds its own branch.
    AddOwn,
    /// The caller sends a call. If it has done so before, the request is a duplicate.
    Send(Party),
    /// The caller hands a response to its SDK.
    Receive(Response),
    /// The caller's block ends, and its SDK commits or aborts.
    EndBlock,
    /// The SDK repeats its `:commit`.
    CommitAgain,
    /// The caller has no outcome, and runs its block again under the same gid.
    RunAgain,
    /// A gateway or a redirect answers a request, which never reaches the handler.
    Redirect(Party),
    /// A request arrives, and its handler adds a branch.
    Handle(Party),
    /// A handler cannot tell whether it has added its branch, which it has not, and aborts.
    FailEarly(Party),
    /// A handler prepares and responds.
    Respond(Handler),
    /// A handler fails, rolls back and aborts.
    Fail(Handler),
    /// A called service dies.
    Die(Handler),
    /// The node calls a branch, and gets its answer.
    Call(Index, Call),
    /// A timer fires.
    Fire(Timer),
    /// The node rolls back the prepared branches of a run that has ended without them.
    Search,
    /// The node dies, and is started again.
    Crash,
    /// The operator acts.
    Operate(Operation),
}

impl Check {
    /// A check that has reached nothing yet.
    pub fn new(case: Case) -> Self {
        Self { case, reached: RefCell::default() }
    }

    /// Whether an action has reached this situation so far.
    pub fn has_reached(&self, situation: &str) -> bool {
        self.reached.borrow().contains(situation)
    }

    fn reach_if(&self, is_so: bool, situation: &str) {
        if is_so && !self.has_reached(situation) {
            self.reached.borrow_mut().insert(situation.into());
        }
    }

    fn is_wrong(&self, mistake: Mistake) -> bool {
        self.case.mistake == Some(mistake)
    }

    fn part(&self, party: Party) -> Part {
        self.case.parts[usize::from(party)]
    }

    fn calls(&self) -> impl Iterator<Item = Party> + use<> {
        (0..).take(self.case.parts.len()).skip(1)
    }
}

impl Model for Check {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        let mut state = State {
            node: Node::default(),
            backup: Backup::NotTaken,
            books: Books::default(),
            caller: Caller::default(),
            requests: Vec::new(),
            handlers: SortedSet::new(),
            responses: SortedSet::new(),
            left: self.case.budget,
        };
        let older = Backup::Taken(state.node.saved.clone().into());
        self.open(&mut state);
        let after_backup = self.case.restores.then(|| State { backup: older, ..state.clone() });
        [state].into_iter().chain(after_backup).collect()
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let mut actions = self.client_actions(state);
        actions.extend(state.node.actions());
        actions.extend(state.orphans().next().map(|_| Action::Search));
        actions.extend((state.left.crashes > 0).then_some(Action::Crash));
        actions.extend(self.operations(state).into_iter().map(Action::Operate));
        actions
    }

    fn next(&self, state: &State, action: &Action) -> State {
        let mut next = state.clone();
        match *action {
            Action::AddOwn => self.add_own(&mut next),
            Action::Send(call) => next.send(call),
            Action::Receive(response) => self.receive(&mut next, response),
            Action::EndBlock => self.end_block(&mut next),
            Action::CommitAgain => self.commit(&mut next),
            Action::RunAgain => self.run_again(&mut next),
            Action::Redirect(call) => next.refuse(call),
            Action::Handle(call) => self.handle(&mut next, call),
            Action::FailEarly(call) => {
                next.refuse(call);
                self.abort_with_ticket(&mut next);
            }
            Action::Respond(handler) => next.respond(handler),
            Action::Fail(handler) => self.fail(&mut next, handler),
            Action::Die(handler) => next.roll_back(handler),
            Action::Call(index, call) => self.call_branch(&mut next, index, call),
            Action::Fire(timer) => self.fire(&mut next, timer),
            Action::Search => state.orphans().for_each(|branch| next.books.roll_back(branch)),
            Action::Crash => {
                next.left.crashes -= 1;
                self.restart(&mut next);
            }
            Action::Operate(operation) => self.operate(&mut next, operation),
        }
        next
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        books::check(&self.case, state, self.is_settled(state))
    }

    fn is_settled(&self, state: &State) -> bool {
        state.node.is_at_rest() && !state.books.has_prepared() && state.unsent().next().is_none()
    }

    /// The end may need the operator, but neither the caller nor a service.
    fn is_fault(&self, action: &Action) -> bool {
        match action {
            Action::Call(..) | Action::Fire(_) | Action::Search => false,
            Action::Operate(operation) => {
                matches!(operation, Operation::BackUp | Operation::Restore)
            }
            _ => true,
        }
    }
}
