//! What one share has in memory about a key: the production [`KeyLine`], and a model of the driver
//! in `node-coordinator/src/isolation/run_queues`.

use std::collections::BTreeSet;

use handfast_core::{
    key_line::{KeyLine, PlacedRun, RunsAhead},
    transaction::Known,
};

use super::mistake::Mistake;

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Share {
    pub line: KeyLine,
    /// Whether the line is to claim again.
    pub is_changed: bool,
    /// Whether a run has left, and the other shares have not been told.
    pub has_made_room: bool,
    /// The runs whose machines are to get `HasSlot`.
    pub admitted: BTreeSet<PlacedRun>,
    /// Whether the open runs are still to be read, after a crash or a move.
    pub has_unread_runs: bool,
    pub question: Option<Question>,
}

/// The claims of a share, and the responses so far.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Question {
    pub claims: Vec<PlacedRun>,
    pub has_made_room: bool,
    /// A bit for each share whose response is awaited.
    pub awaited: u8,
    /// A bit for each run whose block a response has covered.
    pub covered: u16,
    /// `None` once a share has failed to count.
    pub sums: Option<Vec<RunsAhead>>,
}

impl Share {
    /// Notes a run that may have changed.
    pub fn follow(&mut self, run: &PlacedRun, known: &Known, is_spread: bool) {
        if known.is_queued() {
            self.is_changed |= self.line.join(run.clone());
            return;
        }
        self.admitted.remove(run);
        if known.needs_locks() {
            self.line.note_begun(run);
        } else if self.line.leave(run) {
            self.has_made_room |= is_spread;
            self.mark_if_needed();
        }
    }

    pub fn claim(&mut self, limit: usize, shares: usize, mistake: Option<Mistake>) {
        self.is_changed = false;
        let claims = match mistake {
            Some(Mistake::ClaimAfterCount) => self.line.clone().claim(limit, usize::MAX),
            _ => self.line.claim(limit, usize::MAX),
        };
        let has_made_room =
            std::mem::take(&mut self.has_made_room) && mistake != Some(Mistake::NoNews);
        if has_made_room || !claims.is_empty() {
            let sums = Some(vec![RunsAhead::default(); claims.len()]);
            let awaited = (1 << shares) - 1;
            self.question = Some(Question { claims, has_made_room, awaited, covered: 0, sums });
        }
    }

    pub fn count(
        &mut self,
        question: &Question,
        limit: usize,
        mistake: Option<Mistake>,
    ) -> Vec<RunsAhead> {
        self.is_changed |= question.has_made_room && self.line.has_waiting();
        let mut counts = self.line.count(&question.claims, limit);
        for count in &mut counts {
            match mistake {
                Some(Mistake::LaterClaimsIgnored) => count.later_claims = 0,
                Some(Mistake::EarlierRunsIgnored) => count.certain = self.line.with_slots().len(),
                _ => {}
            }
        }
        counts
    }

    /// `all_runs` has a bit for each run.
    pub fn settle(&mut self, limit: usize, all_runs: u16, mistake: Option<Mistake>) {
        let Question { claims, has_made_room, covered, sums, .. } = self.question.take().unwrap();
        let ignores_blocks =
            matches!(mistake, Some(Mistake::BlocksIgnored | Mistake::MissingEmpty));
        let sums = sums.filter(|_| covered == all_runs || ignores_blocks);
        if mistake == Some(Mistake::ClaimAfterCount) {
            self.line.claim(limit, usize::MAX);
        }
        let admitted = self.line.settle(&claims, sums.as_deref().unwrap_or_default(), limit);
        self.admitted.extend(admitted.runs);
        self.has_made_room |= has_made_room && sums.is_none() && mistake != Some(Mistake::NewsOnce);
        let may_have_room = admitted.may_have_room && mistake != Some(Mistake::NoSecondClaim);
        if may_have_room || self.has_made_room {
            self.mark_if_needed();
        }
    }

    /// Forgets a run that moves to another share.
    pub fn give_up(&mut self, run: &PlacedRun, mistake: Option<Mistake>) {
        let is_claimed = self.question.as_ref().is_some_and(|it| it.claims.contains(run));
        let is_kept = match mistake {
            Some(Mistake::ClaimKept) => is_claimed,
            Some(Mistake::SlotKept) => self.line.with_slots().contains(&run.gid),
            _ => false,
        };
        if !is_kept {
            self.line.retain(|gid| *gid != *run.gid);
        }
        self.admitted.remove(run);
        self.is_changed |= self.line.has_waiting();
    }

    fn mark_if_needed(&mut self) {
        self.is_changed |= self.has_made_room || self.line.has_waiting();
    }
}
