//! The caller and the called services, as docs/reference/joining.md has them.

use handfast_core::{
    plan::Joiner,
    transaction::{Answer, Command, CommitRequest},
};

use super::{
    Action, CALLER, Check, Mistake, Party, State,
    books::{BranchKey, Work},
    node::TICKET_HASH,
};
use crate::sorted::SortedSet;

/// One run of the caller's block.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Caller {
    own: Option<BranchKey>,
    /// The calls that have got a ticket.
    sent: SortedSet<Party>,
    /// The responses that its SDK has got.
    received: SortedSet<Response>,
    /// Whether its SDK has sent `:commit` or `:abort`: true for a commit.
    asked: Option<bool>,
    /// The outcome that it was told: true for a commit.
    pub told: Option<bool>,
}

/// A run of a called service's handler that has added its branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Handler(BranchKey);

/// The response to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Response {
    call: Party,
    /// The branch in its `Handfast-Joined`; `None` without that header.
    joined: Option<BranchKey>,
}

/// Each run of a handler has its own name for its branch.
fn name(branch: BranchKey) -> String {
    format!("call{}:{}", branch.party, branch.index)
}

impl Check {
    pub(super) fn client_actions(&self, state: &State) -> Vec<Action> {
        let (caller, mut actions) = (&state.caller, Vec::new());
        if caller.asked.is_none() {
            actions.extend(caller.own.is_none().then_some(Action::AddOwn));
            let may_send = |call: &Party| !caller.sent.contains(call) || state.left.duplicates > 0;
            actions.extend(self.calls().filter(may_send).map(Action::Send));
            actions.extend(state.responses.iter().copied().map(Action::Receive));
            let is_at_end = caller.own.is_some() && caller.sent.len() == self.calls().count();
            actions.extend(is_at_end.then_some(Action::EndBlock));
        }
        if caller.told.is_none() {
            actions.extend((caller.asked == Some(true)).then_some(Action::CommitAgain));
            actions.extend(state.node.saved.known.is_none().then_some(Action::RunAgain));
        }
        for call in self.calls().filter(|call| state.requests.contains(call)) {
            actions
                .extend([Action::Redirect, Action::Handle, Action::FailEarly].map(|it| it(call)));
        }
        for handler in &state.handlers {
            actions.extend([Action::Respond, Action::Fail, Action::Die].map(|it| it(*handler)));
        }
        actions
    }

    pub(super) fn add_own(&self, state: &mut State) {
        let branch = state.node.next_branch(CALLER);
        match self.add(state, (branch, name(branch)), None) {
            Some(Answer::Added) => state.caller.own = Some(branch),
            _ => self.abort(state),
        }
    }

    pub(super) fn receive(&self, state: &mut State, response: Response) {
        self.reach_if(response.joined.is_none(), "an unjoined response");
        state.responses.remove(&response);
        if response.joined.is_some() || self.is_wrong(Mistake::ToleratesUnjoined) {
            state.caller.received.insert(response);
        }
    }

    pub(super) fn end_block(&self, state: &mut State) {
        let caller = &state.caller;
        let has_response = |call| caller.received.iter().any(|response| response.call == call);
        let is_complete = match self.is_wrong(Mistake::ChecksOneResponse) {
            true => self.calls().any(has_response),
            false => self.calls().all(has_response),
        };
        self.reach_if(!is_complete && !state.handlers.is_empty(), "a call without a response");
        if is_complete && caller.own.is_some_and(|own| state.books.prepare(own)) {
            state.caller.asked = Some(true);
            state.responses.clear();
            self.commit(state);
        } else {
            self.abort(state);
        }
    }

    pub(super) fn commit(&self, state: &mut State) {
        let commit = CommitRequest {
            ticket_hash: TICKET_HASH.into(),
            joined: state.caller.received.iter().filter_map(|it| it.joined).map(name).collect(),
            ..Default::default()
        };
        let answer = self.command(state, Command::CommitWith(commit.into()));
        state.caller.hear(answer);
    }

    fn abort(&self, state: &mut State) {
        state.caller.own.into_iter().for_each(|own| state.books.roll_back(own));
        state.caller = Caller { asked: Some(false), ..Caller::default() };
        state.responses.clear();
        let answer = self.command(state, Command::Abort);
        state.caller.hear(answer);
    }

    /// The log lacks the gid, so the node has been restored, and is on hold.
    pub(super) fn run_again(&self, state: &mut State) {
        let has_mark = state.books.with(Work::Committed).any(|branch| branch.party == CALLER);
        if !self.is_wrong(Mistake::SessionPassesHold) || has_mark {
            return self.reach_if(true, "a repeated block is on hold");
        }
        state.caller = Caller::default();
        (state.requests, state.handlers, state.responses) = Default::default();
        self.open(state);
    }

    pub(super) fn handle(&self, state: &mut State, call: Party) {
        let branch = state.node.next_branch(call);
        let joiner = Joiner::new(format!("call{call}"), name(branch));
        match self.add(state, (branch, name(branch)), Some(joiner)) {
            Some(Answer::Added) => {
                state.take_request(call);
                state.handlers.insert(Handler(branch));
            }
            answer => {
                self.reach_if(answer == Some(Answer::RepeatedCall), "a repeated call is refused");
                self.reach_if(matches!(answer, Some(Answer::Aborted(_))), "a late call is refused");
                state.refuse(call);
            }
        }
    }

    pub(super) fn fail(&self, state: &mut State, handler: Handler) {
        state.roll_back(handler);
        state.send_response(Response { call: handler.0.party, joined: None });
        self.abort_with_ticket(state);
    }

    pub(super) fn abort_with_ticket(&self, state: &mut State) {
        if !state.node.is_held || self.is_wrong(Mistake::TicketAbortsRestoredBlock) {
            self.command(state, Command::AbortRetryable);
        }
    }
}

impl Caller {
    fn hear(&mut self, answer: Option<Answer>) {
        match answer {
            Some(Answer::Committed) => self.told = Some(true),
            Some(Answer::Aborted(_)) => self.told = Some(false),
            _ => {}
        }
    }
}

impl State {
    pub(super) fn send(&mut self, call: Party) {
        self.left.duplicates -= u16::from(!self.caller.sent.insert(call));
        self.requests.push(call);
        self.requests.sort_unstable();
    }

    /// Answers a request without `Handfast-Joined`.
    pub(super) fn refuse(&mut self, call: Party) {
        self.take_request(call);
        self.send_response(Response { call, joined: None });
    }

    pub(super) fn respond(&mut self, handler @ Handler(branch): Handler) {
        self.handlers.remove(&handler);
        let joined = self.books.prepare(branch).then_some(branch);
        self.send_response(Response { call: branch.party, joined });
    }

    pub(super) fn roll_back(&mut self, handler: Handler) {
        self.handlers.remove(&handler);
        self.books.roll_back(handler.0);
    }

    fn take_request(&mut self, call: Party) {
        if let Some(at) = self.requests.iter().position(|request| *request == call) {
            self.requests.remove(at);
        }
    }

    fn send_response(&mut self, response: Response) {
        if self.caller.asked.is_none() {
            self.responses.insert(response);
        }
    }
}
