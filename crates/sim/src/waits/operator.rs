//! What an operator can do about a branch, and the commands for it.

use handfast_core::{
    plan::Kind,
    transaction::{Command, Fate, Index},
};

use super::{Action, Check, State, TICK_MS};

impl Check {
    pub(super) fn operator_actions(&self, state: &State, at: Index, actions: &mut Vec<Action>) {
        let node = self.nodes.borrow().get(state.node);
        let Some(known) = &node.saved.known else { return };
        let is_stuck = matches!(known.branches[usize::from(at)].fate, Fate::Stuck(_));
        let is_undecided = node.decision().is_none();
        if state.left.delays > 0 && state.seen[usize::from(at)].is_armed {
            let is_overdue = self.case.deadline && is_undecided && state.now_ms >= TICK_MS;
            let waits = known.waits(at).is_some() && !state.is_due(at);
            if !is_overdue && (waits || is_stuck && self.part(at).is_wait()) {
                actions.extend([0, 2].map(|ticks| Action::Reschedule(at, ticks)));
            }
        }
        if !is_stuck {
            return;
        }
        let is_called = self.any_service(state, at, |it| !it.calls.is_empty());
        if state.left.meddles > 0 && known.items(at).is_some() && !(is_called && is_undecided) {
            actions.push(Action::ResolveAll(at));
        }
        if !is_called {
            actions.extend(self.may_resolve(state, at).then_some(Action::Resolve(at)));
            let may_be_done = |it: &Index| state.services[usize::from(*it)].may_be_done();
            let is_done = self.stuck_services(state, at).iter().any(may_be_done);
            actions.extend((is_undecided && !is_done).then_some(Action::Deny(at)));
            actions.extend((state.left.meddles > 0).then_some(Action::Retry(at)));
        }
    }

    /// The operator looks at a step without an output only when those before it are undone. So a
    /// run in which they wait for it never ends.
    fn may_resolve(&self, state: &State, at: Index) -> bool {
        let lacks_output = |at: Index| state.seen[usize::from(at)].lacks_output;
        let is_undone = |at: Index| !self.may_be_done(state, at);
        let may =
            !lacks_output(at) || self.case.before(at).all(|it| is_undone(it) || lacks_output(it));
        if may && lacks_output(at) {
            self.reach("the others are undone without it");
        }
        may
    }

    /// The services of a stuck branch that the node shows to its operator.
    fn stuck_services(&self, state: &State, at: Index) -> Vec<Index> {
        let node = self.nodes.borrow().get(state.node);
        match node.saved.known.as_ref().filter(|known| known.items(at).is_some()) {
            Some(known) => {
                let stuck = known.stuck_items(&node.live, at);
                stuck.into_iter().map(|item| self.service_of(at, item)).collect()
            }
            None => self.services_of(at).collect(),
        }
    }

    /// Does the work of a stuck branch by hand, and returns the command that declares it.
    pub(super) fn resolve(&self, state: &mut State, at: Index, anyway: bool) -> Command {
        let (part, node) = (self.part(at), self.nodes.borrow().get(state.node));
        let undoes = node.aborted().is_some() && !part.on_abort;
        let services =
            if anyway { self.services_of(at).collect() } else { self.stuck_services(state, at) };
        for service in services {
            if part.list.is_some() && node.decision().is_none() {
                let seen = &mut state.seen[usize::from(service)];
                (seen.is_in_doubt, seen.is_ended) = (true, true);
            }
            let service = &mut state.services[usize::from(service)];
            match (undoes, part.kind()) {
                (true, _) => service.is_undone = true,
                (false, Kind::Prepare) => service.is_committed = true,
                (false, _) => service.did = Some(true),
            }
        }
        let seen = &mut state.seen[usize::from(at)];
        seen.is_by_hand |= !undoes;
        seen.is_ended |= anyway && node.decision().is_some();
        if part.list.is_some() {
            self.reach(if anyway { "all items are declared" } else { "an item is declared" });
        }
        Command::Resolve { branch: at.to_string(), committed: !undoes, anyway }
    }

    pub(super) fn reschedule(&self, state: &mut State, at: Index, ticks: u8) -> Command {
        let (now_ms, until_ms) = (state.now_ms, state.now_ms + u64::from(ticks) * TICK_MS);
        state.left.delays -= 1;
        state.seen[usize::from(at)].due_ms = Some(until_ms);
        self.reach(if ticks == 0 { "a wait is ended now" } else { "a wait is extended" });
        Command::Reschedule { branch: at.to_string(), until_ms, now_ms }
    }
}
