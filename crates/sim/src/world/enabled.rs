//! What can happen next.

use std::rc::Rc;

use handfast_core::{
    shard,
    transaction::{Decision, Fate, Known},
};

use super::{
    Action, Branch, Call, Cast, Message, Node, Packet, Patience, Person, Place, SHARD, Search,
    Searches, State, Step, Timer, World, index_of,
    known::{awaits_vote, is_taken_back},
};

/// Most callers who wait for one transaction. More would find nothing new.
const WAITERS_MAX: usize = 3;

/// Steps, which are no faults.
impl World {
    /// Everything that can happen next, always in the same order.
    pub fn actions(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        self.steps(&mut |action| actions.push(action));
        let torn = self.torn(&actions);
        actions.extend(torn);
        self.faults(&mut |action| actions.push(action));
        actions
    }

    /// The steps, and those that are faults only because somebody does not wait long enough.
    pub fn steps(&self, put: &mut dyn FnMut(Action)) {
        for (at, packet) in self.network.iter().enumerate() {
            // It does not matter which of several copies arrives.
            if self.network[..at].contains(packet) {
                continue;
            }
            if !self.arrives(packet) {
                put(Action::Lose(Rc::clone(packet)));
                continue;
            }
            for cast in self.casts(packet) {
                put(Action::Step(Step::Deliver(Rc::clone(packet), *cast)));
            }
        }
        self.steps_but_arrivals(put);
    }

    /// Those of [`World::steps`] that are not about a message under way.
    pub fn steps_but_arrivals(&self, put: &mut dyn FnMut(Action)) {
        (0..self.subjects()).for_each(|subject| self.steps_about(subject, put));
    }

    /// The number of nodes, branches, transactions and searches.
    pub fn subjects(&self) -> usize {
        let searches = usize::from(self.setup.coordinators);
        self.nodes.len() + self.states.len() + self.setup.transactions.len() + searches
    }

    /// Those of [`World::steps_but_arrivals`] that are about one of them.
    pub fn steps_about(&self, subject: usize, put: &mut dyn FnMut(Action)) {
        let mut at = subject;
        if let Some(node) = self.nodes.get(at) {
            if node.is_up() {
                self.timers(node, put);
            } else if !self.setup.dead_for_good {
                put(Action::Step(Step::Restart(node.place)));
            }
            return;
        }
        at -= self.nodes.len();
        if let Some((branch, state)) = self.states.get(at) {
            return self.waits(*branch, *state, put);
        }
        at -= self.states.len();
        if at < self.setup.transactions.len() {
            return self.people(at, put);
        }
        let number = (at - self.setup.transactions.len()) as u8;
        if self.searches(number) {
            put(Action::Step(Step::Search(number)));
        }
    }

    fn searches(&self, number: u8) -> bool {
        let coordinator = self.coordinator(number);
        let is_orphan = |branch: Branch| !coordinator.active.contains(&branch.run);
        let begins = || match self.setup.searches {
            Searches::Never => false,
            Searches::ForOrphans => self.prepared(number).any(is_orphan),
            Searches::Always => self.prepared(number).next().is_some(),
        };
        coordinator.is_up() && (coordinator.search != Search::None || begins())
    }

    /// How a branch can vote if this message arrives.
    pub fn casts(&self, packet: &Packet) -> &[Cast] {
        match **packet {
            Message::Call(branch, Call::Prepare { .. } | Call::Do)
                if matches!(self.setup.branch(branch).at, Place::Database(_))
                    && self.state(branch) == State::Fresh =>
            {
                &self.setup.casts
            }
            _ => &[Cast::Yes],
        }
    }

    fn timers(&self, node: &Node, put: &mut dyn FnMut(Action)) {
        if node.has_notes() {
            put(Action::Step(Step::Flush(node.place)));
        }
        let is_in_touch = |packet: &Packet| {
            let (from, to) = packet.route(&self.setup);
            from == node.place || to == node.place
        };
        let may_fire = |timer: &&Timer| match self.setup.patience {
            // Leaders claim again and again, so the number of times is limited.
            _ if timer.leads() && self.left.ballots == 0 => false,
            Patience::None => true,
            Patience::Inquiries => !timer.inquires() || !self.network.iter().any(is_in_touch),
            Patience::Suspicion => !timer.inquires(),
            Patience::All => self.network.is_empty(),
        };
        for timer in node.timers.keys().filter(may_fire) {
            put(Action::Step(Step::Fire(node.place, timer.clone())));
        }
    }

    /// What can happen because somebody waits for a branch, or a branch for somebody.
    fn waits(&self, branch: Branch, state: State, put: &mut dyn FnMut(Action)) {
        let mut silence = |step, may_come| match may_come {
            false => put(Action::Step(step)),
            true if self.left.delays > 0 => put(Action::Delayed(step)),
            true => {}
        };
        if self.can_give_up(branch) {
            silence(Step::GiveUp(branch), self.may_answer(branch));
        }
        if self.setup.patience == Patience::Suspicion {
            if self.suspects(branch) {
                let is_alive = self.is_up(Place::Coordinator(branch.coordinator));
                silence(Step::Silence(branch), is_alive);
            }
        } else if self.awaits_inquiry(branch) {
            let may_come = self.network.iter().any(|packet| {
                matches!(**packet, Message::Inquiry(about) | Message::Answer(about, _)
                    if about == branch)
                    && self.arrives(packet)
            });
            silence(Step::Silence(branch), may_come);
        }
        if state == State::Held && self.is_deserted(branch) {
            put(Action::SessionDies(branch));
        }
    }

    /// Whether an answer to a call may still come.
    fn may_answer(&self, branch: Branch) -> bool {
        let is_about = |packet: &Packet| packet.is_awaited() && packet.branch() == Some(branch);
        self.network.iter().any(|packet| is_about(packet) && self.arrives(packet))
    }

    /// Whether the driver of a coordinator waits for a branch's answer.
    pub fn can_give_up(&self, branch: Branch) -> bool {
        let Some((saved, live)) = self.machine(branch.transaction()) else { return false };
        let is_known = || saved.known.as_ref().is_some_and(|known| known.run == branch.run);
        let is_told = || is_known() || is_taken_back(live, branch.run);
        awaits_vote(live, branch) || live.activity(branch.index).is_called() && is_told()
    }

    /// Whether a branch can take its coordinator for dead without asking it, and has not yet.
    fn suspects(&self, branch: Branch) -> bool {
        let Place::Shard(number) = self.setup.branch(branch).at else { return false };
        let live = || self.shard(number).live(SHARD);
        let inquiry = || live()?.inquiries.get(&self.setup.id(branch));
        self.left.takeovers != Some(0) && inquiry().is_some_and(|it| it.lead.is_none())
    }

    /// Whether a shard has asked about a branch, and waits for the answer.
    fn awaits_inquiry(&self, branch: Branch) -> bool {
        let place = self.setup.branch(branch).at;
        let Some(node) = self.node(place) else { return false };
        let live = node.shard.live(SHARD).filter(|live| !live.inquiries.is_empty());
        live.is_some_and(|live| {
            let id = self.setup.id(branch);
            live.inquiries.contains_key(&id)
                && !node.timers.contains_key(&Timer::Shard(shard::Timer::Inquire(id)))
        })
    }

    /// Whether nobody will call a branch that is held open. Its database notices that at last.
    fn is_deserted(&self, branch: Branch) -> bool {
        let known = self.known_run(branch.run);
        !self.is_voting(branch.run) && known.is_none_or(|known| known.finished)
    }

    fn people(&self, transaction: usize, put: &mut dyn FnMut(Action)) {
        let spec = &self.setup.transactions[transaction];
        let facts = &self.facts[transaction];
        if !self.coordinator(spec.coordinator).is_up() {
            return;
        }
        let mut put = |person| put(Action::Step(Step::Ask(transaction, person)));
        let live = self.live(transaction);
        let waiters = live.map_or(0, |live| live.waiters.len());
        if facts.begins < spec.begins && waiters < WAITERS_MAX {
            put(Person::Begins);
        }
        if facts.begins == 0 {
            return;
        }
        if facts.aborts < spec.aborts && waiters < WAITERS_MAX {
            put(Person::Aborts);
        }
        if spec.hold && (1..WAITERS_MAX).contains(&waiters) {
            put(Person::Commits);
        }
        if spec.asks && facts.local.is_none() && facts.runs.len() == 1 {
            put(Person::CommitsLocally);
        }
        let voting = live.and_then(|live| live.voting.as_ref());
        if facts.local == Some(true) && voting.is_some_and(|voting| voting.open) {
            put(Person::Commits);
        }
        let Some(known) = self.known(transaction).filter(|known| !known.finished) else { return };
        for (index, branch) in known.branches.iter().enumerate() {
            let (coordinator, run, index) = (spec.coordinator, known.run, index_of(index));
            let of = Branch { coordinator, run, index };
            if matches!(branch.fate, Fate::Heuristic(_) | Fate::Stuck(_))
                && let Some(committed) = self.state(of).outcome()
            {
                put(Person::Resolves(of, committed));
            }
        }
    }
}

/// Faults.
impl World {
    /// Every step in which a node takes a turn, with the death of that node.
    fn torn(&self, actions: &[Action]) -> Vec<Action> {
        let mut torn = Vec::new();
        if self.setup.torn_max.is_none() || self.left.crashes == 0 {
            return torn;
        }
        let deaths = self.setup.deaths();
        for action in actions {
            if let Action::Step(step) = action
                && self.turn_at(step).is_some_and(|place| self.setup.may_die(place))
            {
                torn.extend(deaths.iter().map(|death| Action::Torn(step.clone(), *death)));
            }
        }
        torn
    }

    /// The node that takes a turn in a step, if one does.
    pub fn turn_at(&self, step: &Step) -> Option<Place> {
        match step {
            Step::Deliver(packet, _) => {
                Some(packet.route(&self.setup).1).filter(|to| !matches!(to, Place::Database(_)))
            }
            Step::Flush(_) | Step::Search(_) => None,
            Step::Fire(place, _) | Step::Restart(place) => Some(*place),
            Step::GiveUp(branch) => Some(Place::Coordinator(branch.coordinator)),
            Step::Silence(branch) => Some(self.setup.branch(*branch).at),
            Step::Ask(number, _) => {
                Some(Place::Coordinator(self.setup.transactions[*number].coordinator))
            }
        }
    }

    fn faults(&self, put: &mut dyn FnMut(Action)) {
        let mut put = |action| {
            if self.can(&action) {
                put(action);
            }
        };
        for (at, packet) in self.network.iter().enumerate() {
            if !self.network[..at].contains(packet) && self.arrives(packet) {
                put(Action::Drop(Rc::clone(packet)));
                put(Action::Duplicate(Rc::clone(packet)));
            }
        }
        let mortals = self.nodes.iter().filter(|node| self.setup.may_die(node.place));
        mortals.for_each(|node| put(Action::Crash(node.place)));
        put(Action::Heal);
        self.nodes.iter().for_each(|node| put(Action::CutOff(node.place)));
        for (branch, state) in &self.states {
            put(Action::Meddle(*branch, true));
            put(Action::Meddle(*branch, false));
            put(Action::Revive(*branch));
            if *state == State::Held && !self.is_deserted(*branch) {
                put(Action::SessionDies(*branch));
            }
        }
        self.branches().for_each(|branch| put(Action::Collide(branch)));
        let called = self.branches().filter(|branch| self.activity(*branch).is_called());
        called.for_each(|branch| put(Action::Break(branch)));
    }

    /// Whether somebody can finish a branch by hand so that it is noticed. It is not if the branch
    /// was rolled back, and a crash or a late prepare has brought it back. A run that gave way in a
    /// deadlock is rolled back before any decision is recorded.
    pub fn can_meddle(&self, branch: Branch) -> bool {
        let may_return = self.left.revivals > 0 || !self.setup.fences;
        let is_back = |known: &Known| {
            known.finished || may_return && matches!(known.decision, Some(Decision::Abort(_)))
        };
        let voting = self.live(branch.transaction()).and_then(|live| live.voting.as_ref());
        let gave_way = voting.is_some_and(|run| run.run == branch.run && run.is_taken_back());
        matches!(self.setup.branch(branch).at, Place::Database(_))
            && self.state(branch) == State::Prepared
            && !self.known_run(branch.run).is_some_and(is_back)
            && !(may_return && gave_way)
    }
}

/// Whether something that was possible earlier, or in another schedule, is possible now.
impl World {
    pub fn can(&self, action: &Action) -> bool {
        let left = &self.left;
        match action {
            Action::Step(step) => self.can_step(step),
            Action::Torn(step, _) => left.crashes > 0 && self.can_step(step),
            Action::Delayed(step) => left.delays > 0 && self.can_step(step),
            Action::Crash(place) => left.crashes > 0 && self.is_up(*place),
            Action::Lose(packet) => self.network.contains(packet),
            Action::Drop(packet) => left.drops > 0 && self.network.contains(packet),
            Action::Duplicate(packet) => left.duplicates > 0 && self.network.contains(packet),
            Action::CutOff(_) => left.cuts > 0 && self.cut_off.is_none(),
            Action::Heal => self.cut_off.is_some(),
            Action::Meddle(branch, _) => left.meddles > 0 && self.can_meddle(*branch),
            Action::SessionDies(branch) => self.state(*branch) == State::Held,
            Action::Revive(branch) => left.revivals > 0 && self.state(*branch) == State::RolledBack,
            Action::Collide(branch) => left.collisions > 0 && self.awaits_vote(*branch),
            Action::Break(branch) => left.breaks > 0 && self.can_give_up(*branch),
        }
    }

    fn can_step(&self, step: &Step) -> bool {
        let is_all_heard = self.setup.patience != Patience::All || self.network.is_empty();
        match step {
            Step::Deliver(packet, _) => self.network.contains(packet) && self.arrives(packet),
            Step::Fire(place, timer) => {
                let may_lead = !timer.leads() || self.left.ballots > 0;
                let is_armed =
                    self.node(*place).is_some_and(|node| node.timers.contains_key(timer));
                is_all_heard && may_lead && is_armed
            }
            Step::Flush(place) => self.node(*place).is_some_and(Node::has_notes),
            Step::Restart(place) => !self.is_up(*place),
            Step::GiveUp(branch) => {
                let in_time = self.setup.patience != Patience::All || !self.may_answer(*branch);
                in_time && self.can_give_up(*branch)
            }
            Step::Silence(branch) => match self.setup.patience {
                Patience::Suspicion => self.suspects(*branch),
                _ => self.awaits_inquiry(*branch),
            },
            Step::Ask(transaction, _) => {
                let mut can = false;
                self.people(*transaction, &mut |action| {
                    can |= action == Action::Step(step.clone())
                });
                can
            }
            Step::Search(number) => self.coordinator(*number).is_up(),
        }
    }
}
