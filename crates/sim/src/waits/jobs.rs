//! Steps that are polled at a service that does not know a repeat: each do begins a job of its own.
//!
//! A poll tells the result of one job. An earlier do, whose response was lost or which the log has
//! forgotten, may have done the work all the same.

use handfast_core::transaction::Index;

use super::{Action, Check, Does, Op, Said, State, service::Service};

impl Service {
    /// A do begins a job, which `succeeds` unless an undo has barred it. Returns whether it does.
    pub(super) fn begin_job(&mut self, succeeds: bool) -> bool {
        let succeeds = succeeds && !self.is_undone;
        // A job that fails says nothing about the next.
        self.did = self.did.or(succeeds.then_some(true));
        succeeds
    }

    /// A call arrives whose answer the driver waits for.
    pub(super) fn arrive_at_jobs(&mut self, op: Op, succeeds: bool) -> Said {
        match op {
            Op::Do => {
                self.polled_job = Some(self.begin_job(succeeds));
                Said::Accepted
            }
            Op::Poll if self.polled_job == Some(false) => Said::Refused,
            Op::Poll | Op::Commit => Said::Done,
            Op::Undo => {
                self.is_undone = true;
                Said::Done
            }
        }
    }
}

impl Check {
    /// A call of a step leaves. A backup is taken while its first do is under way.
    pub(super) fn job_called(&self, state: &mut State, at: Index, op: Op) {
        let service = &state.services[usize::from(at)];
        match op {
            _ if self.part(at).does != Does::Jobs => {}
            Op::Do => _ = state.seen[usize::from(at)].backup.get_or_insert(state.node),
            Op::Undo if service.polled_job == Some(false) && service.may_be_done() => {
                self.reach("the attempt before a failed job is undone");
            }
            _ => {}
        }
    }

    /// The backup may be restored while the step is polled. Later, the run would have gone on in
    /// the lost period, and an operator must look at it.
    pub(super) fn restore_action(&self, state: &State, at: Index) -> Option<Action> {
        let (node, seen) = (self.nodes.borrow().get(state.node), &state.seen[usize::from(at)]);
        let known = node.saved.known.as_ref()?;
        let is_polled = seen.is_polled && known.decision.is_none() && known.output(at).is_none();
        // Branches beside it may have gone on, too.
        let is_alone = self.case.branches.iter().all(|part| !part.is_beside);
        seen.backup?;
        (is_polled && is_alone && state.left.crashes > 0).then_some(Action::Restore(at))
    }

    /// Gives the node the log of the backup. It must be started again.
    pub(super) fn restore(&self, state: &mut State, at: Index) {
        let seen = &mut state.seen[usize::from(at)];
        (state.node, seen.is_polled) = (seen.backup.unwrap_or(state.node), false);
        self.reach("a restore forgets a job");
    }
}
