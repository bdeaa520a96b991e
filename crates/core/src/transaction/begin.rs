//! Phase 1: a caller's request begins a run, or attaches to the run that its gid already has.
//!
//! A transaction whose branches all prepare asks them for their votes at once, and records nothing:
//! a crash then means abort, by presumption. `Begun` is forced first if a crash of this node does
//! not end the run: with a plan, and with Paxos commit.
//!
//! What must hold:
//!
//! * A gid that has a record or an undecided run never begins another run. A repeated request gets
//!   the outcome of the first one.
//! * A request with the same gid and other content changes nothing.
//!
//! [`open`] adds branches to a run that has begun, [`sessions`] and [`joins`] have the rules for
//! branches of applications and of other services, and [`leased`] handles runs of which the node
//! hears only at their end. [`queued`] runs are recorded before they have their locks.

pub(super) mod joins;
pub(super) mod leased;
pub(super) mod open;
mod queued;
pub(super) mod sessions;

use crate::{
    id::RequestId,
    transaction::{
        AckWhen, Answer, Begin, Effect, Record, Timer, Voting, index, transition::Transition,
    },
};

impl Transition<'_> {
    /// Starts a run if the gid is new. Otherwise the fingerprints show whether the request is a
    /// repetition.
    pub(crate) fn on_begin(&mut self, begin: Begin) {
        let before = self.known.map(|known| &known.fingerprint);
        let before = before.or(self.live.voting.as_ref().map(|voting| &voting.fingerprint));
        // The repeats of a leased run have its own id.
        if before.is_some() && !begin.run.is_leased() {
            self.out.effect(Effect::Close { run: begin.run });
        }
        match before {
            Some(before) if *before != begin.fingerprint => {
                self.answer(begin.request, Answer::OtherContent);
            }
            Some(_) if self.live.voting.as_ref().is_some_and(Voting::is_held) => {
                self.answer(begin.request, Answer::Held);
            }
            Some(_) => self.answer_or_wait(begin.request, begin.ack),
            None => self.start_run(begin),
        }
    }

    /// Starts the first run of a gid: by its plan, or by asking its branches to prepare.
    fn start_run(&mut self, begin: Begin) {
        let voting = Voting::new(&begin);
        if voting.plan.is_some() {
            return self.start_plan(voting, begin.request, begin.ack);
        }
        if voting.is_paxos() {
            self.begin_ballot_0(&voting);
        }
        self.live.waiters.push((begin.request, begin.ack));
        if !voting.is_at_once() {
            self.start_ordered_prepares(voting);
            return self.arm_timer(Timer::Votes(begin.run), begin.timeout_ms);
        }
        for (branch, spec) in begin.branches.into_iter().enumerate() {
            self.out.effect(Effect::Prepare {
                run: begin.run,
                branch: index(branch),
                resource: spec.resource,
                work: spec.planned.work,
                one_phase: voting.one_phase,
                within_ms: begin.timeout_ms,
                protocol: voting.protocol.clone(),
                context: None,
            });
        }
        self.live.voting = Some(voting);
        self.arm_timer(Timer::Votes(begin.run), begin.timeout_ms);
    }

    /// Forces the plan before the first call leaves, and starts the branches that come first.
    pub(crate) fn start_plan(&mut self, voting: Voting, request: RequestId, ack: AckWhen) {
        let case = voting.case(&[]);
        let begun = Record::Begun { case, protocol: None, plan: voting.plan.clone() };
        self.live.voting = Some(voting);
        self.force_then(begun, |transition| {
            if transition.is_queued() {
                transition.out.force(Record::Queued);
                return transition.answer(request, Answer::Waiting);
            }
            transition.live.waiters.push((request, ack));
            transition.arm_deadline();
            transition.advance();
        });
    }
}
