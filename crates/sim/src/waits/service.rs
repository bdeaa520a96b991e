//! The service or database of a branch, behind a barrier, and the calls that are on their way.

use handfast_core::plan::{Kind, Verb};

use super::{Does, Part};
use crate::sorted::{SortedMap, SortedSet};

/// A service accepts the same call so often, and then answers it at once. Otherwise a run without
/// replies would have no last state.
const ACCEPTS_MAX: u8 = 2;

/// What a call asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Op {
    /// Do, deliver, or prepare.
    Do,
    /// Undo, or roll back.
    Undo,
    /// Commit what is prepared.
    Commit,
    /// Say how the work of the do is going.
    Poll,
}

impl Op {
    pub(super) fn of(verb: Verb) -> Self {
        match verb {
            Verb::Undo | Verb::Cancel => Self::Undo,
            Verb::Confirm => Self::Commit,
            Verb::Do | Verb::Try | Verb::Deliver | Verb::Ask => Self::Do,
        }
    }
}

/// The answer to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Said {
    /// It is done.
    Done,
    /// It is not, and never will be.
    Refused,
    /// A reply or a poll will say.
    Accepted,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Service {
    /// Whether it has done its work; `None` until a do arrives. Later ones get the same answer.
    pub did: Option<bool>,
    /// Whether an undo has arrived, which bars a later do.
    pub is_undone: bool,
    pub is_committed: bool,
    /// If each do begins a job: whether the job succeeds that the driver has begun last.
    pub polled_job: Option<bool>,
    /// How often it has accepted each call. It may reply to these from then on.
    pub accepted: SortedMap<Op, u8>,
    /// The calls that the driver waits for, each with its answer if it has arrived; sorted.
    pub calls: Vec<(Op, Option<Said>)>,
    /// Calls that were given up, and may still arrive.
    pub strays: SortedSet<Op>,
}

impl Service {
    pub fn may_refuse(&self, part: &Part) -> bool {
        (self.did.is_none() || part.does == Does::Jobs)
            && !self.is_undone
            && part.kind() != Kind::Deliver
    }

    /// Whether its work is done, or a call that is on its way can still do it.
    pub fn may_be_done(&self) -> bool {
        let may_come = self.strays.contains(&Op::Do) || self.calls.contains(&(Op::Do, None));
        !self.is_undone && self.did.unwrap_or(may_come)
    }

    pub fn put(&mut self, op: Op, said: Option<Said>) {
        self.calls.push((op, said));
        self.calls.sort_unstable();
    }

    pub fn take(&mut self, op: Op, said: Option<Said>) {
        let at = self.calls.iter().position(|call| *call == (op, said));
        self.calls.remove(at.expect("only calls under way are taken"));
    }

    /// Nobody waits for a call any more.
    pub fn give_up(&mut self, op: Op, said: Option<Said>) {
        self.take(op, said);
        self.strays.extend(said.is_none().then_some(op));
    }

    /// A call arrives whose answer nobody waits for.
    pub fn stray(&mut self, part: &Part, op: Op) {
        self.strays.remove(&op);
        match (part.does, op) {
            (Does::Jobs, Op::Do) => _ = self.begin_job(true),
            _ => _ = self.arrive(part, op, true),
        }
    }

    /// A call arrives. The work is done at once: doing it later is the same as a later arrival.
    pub fn arrive(&mut self, part: &Part, op: Op, agrees: bool) -> Said {
        if part.does == Does::Jobs {
            return self.arrive_at_jobs(op, agrees);
        }
        match op {
            Op::Do => self.did = self.did.or(Some(agrees && !self.is_undone)),
            Op::Undo => self.is_undone = true,
            Op::Commit => self.is_committed = true,
            Op::Poll => {}
        }
        if part.does == Does::Polled && op == Op::Do {
            return Said::Accepted;
        }
        let may_accept = part.does == Does::Later || op == Op::Poll;
        if may_accept && self.accepted.get(&op) != Some(&ACCEPTS_MAX) {
            *self.accepted.get_or_default(op) += 1;
            return Said::Accepted;
        }
        let is_refused = matches!(op, Op::Do | Op::Poll) && self.did == Some(false);
        if is_refused { Said::Refused } else { Said::Done }
    }
}
