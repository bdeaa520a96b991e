//! Answers a participant that holds a prepared branch, and asks what was decided for its run.

use crate::{
    id::{RequestId, RunId},
    transaction::{Answer, Decision, Known, transition::Transition},
};

impl Transition<'_> {
    /// Presumed abort: a run that is neither decided nor waiting for votes can never commit. While
    /// votes are awaited, the answer "abort" could be proved wrong by a later yes.
    ///
    /// This also holds with a commit protocol. Paxos commit records `Begun` before any branch can
    /// ask, so a run that is not known here never began. Three-phase commit records `PreCommitted`
    /// before any member can be precommitted. So if a run is not known here, all of its members are
    /// uncertain, and if they terminate, they abort.
    pub(crate) fn on_inquiry(&mut self, request: RequestId, run: RunId) {
        let voting = self.live.voting.as_ref().is_some_and(|voting| voting.run == run);
        let answer = match self.known.filter(|known| known.run == run) {
            Some(Known { decision: Some(Decision::Commit), .. }) => Answer::InquiryCommit,
            Some(Known { decision: Some(Decision::Abort(_)), .. }) => Answer::InquiryAbort,
            Some(Known { decision: None, .. }) => Answer::InquiryPending,
            None if voting => Answer::InquiryPending,
            None => Answer::InquiryAbort,
        };
        self.answer(request, answer);
    }
}
