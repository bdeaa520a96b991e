//! Records the responses of services, and tracks the steps whose result is polled.
//!
//! * The driver sends [`Input::Responded`](crate::transaction::Input::Responded) before the call's
//!   result, if a rule has matched or the response is needed later.
//! * The response that begins polling is forced. From then on the do is never repeated: each
//!   `Effect::Call` for it is a poll, also after a restart.
//! * A poll asks about the job that one attempt has begun. An earlier attempt with an unknown
//!   result may have begun another job. So a job's refusal is certain only if there was no such
//!   attempt, and that is recorded with the response.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::{
    id::RunId,
    plan::Poll,
    transaction::{
        Decision, Fate, Index, ItemEnd, Known, Progress, Record, state::record_parts::is_empty,
        transition::Transition,
    },
    vote::JsonText,
};

/// A response of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Response {
    /// Its HTTP status.
    pub status: u16,
    /// The rule that has matched. Only shown in timelines; no state machine reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// Of a do or try: what templates and conditions use of it, as JSON; empty for nothing.
    #[serde(default, skip_serializing_if = "is_empty")]
    pub values: JsonText,
    /// Whether the result of the step is polled from here on.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub begins_polling: bool,
    /// With `begins_polling`: whether no earlier attempt may have taken effect. Set by the machine.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_only_attempt: bool,
}

impl Known {
    /// The [values](Response::values) of the response to a branch's do or try.
    pub fn response(&self, branch: Index) -> Option<&JsonText> {
        self.history(branch)?.response.as_ref()
    }

    /// How a step is polled, if its service has begun the work.
    pub fn polling(&self, branch: Index) -> Option<&Poll> {
        self.history(branch).filter(|history| history.is_polled)?;
        self.calls(branch)?.poll.as_deref()
    }

    /// Whether the steps before this one are undone without waiting for its undo, which is stuck
    /// because it needs an output that never came.
    pub fn is_passed_over(&self, branch: Index) -> bool {
        self.may_be_passed_over(branch)
            && matches!(self.branches[usize::from(branch)].fate, Fate::Stuck(_))
    }

    /// Whether the step's undo needs an output that never came, and the plan lets the other undos
    /// continue without it.
    pub(crate) fn may_be_passed_over(&self, branch: Index) -> bool {
        self.calls(branch).is_some_and(|calls| calls.continues_without_output)
            && self.is_aborted()
            && self.uses(branch).is_some_and(|uses| uses.contains(&branch))
            && self.output(branch).is_none()
            && self.polling(branch).is_none()
            // The undo of an item that is done has its output, and is stuck for another reason.
            && self.items(branch).is_none_or(|items| !items.has(ItemEnd::Done))
    }

    /// Whether a refusal of a do or try also holds for all earlier calls of it.
    pub(crate) fn is_refusal_certain(&self, branch: Index, progress: &Progress) -> bool {
        let has_one_key = self.calls(branch).is_some_and(|calls| calls.act.key == 0);
        // Every earlier call was answered, and an operator has said what that answer means.
        let is_explained = progress.has_new_rules && !progress.may_be_late;
        has_one_key && (is_explained || self.polls_only_attempt(branch))
    }

    /// Whether the step's result is polled, and no attempt before the polled one can have taken
    /// effect.
    fn polls_only_attempt(&self, branch: Index) -> bool {
        self.history(branch).is_some_and(|history| history.is_polled && history.is_only_attempt)
    }

    /// If a job's refusal aborts the run, the undo is for an earlier attempt, whose response never
    /// came. With the id of the refused job it would succeed, and leave that attempt's effect.
    pub(crate) fn forget_refused_job(&mut self, decision: &Decision) {
        let Decision::Abort(reason) = decision else { return };
        let refused_branch =
            (0..).zip(&self.branches).find(|(_, it)| reason.branch.as_ref() == Some(&it.name));
        if let Some((branch, _)) = refused_branch
            && reason.refusal.code == "service_refused"
            && self.polling(branch).is_some()
            && !self.polls_only_attempt(branch)
        {
            self.change_history(branch, |history, _| {
                history.is_polled = false;
                history.response = None;
            });
        }
    }
}

impl Transition<'_> {
    /// Records the response to the call that is under way.
    pub(crate) fn on_response_details(
        &mut self,
        run: RunId,
        branch: Index,
        mut response: Response,
    ) {
        let known = self.known.filter(|known| known.run == run && !known.finished);
        if known.is_none() || !self.live.activity(branch).is_called() {
            return;
        }
        response.is_only_attempt =
            response.begins_polling && !self.live.progress[usize::from(branch)].may_be_done;
        match is_empty(&response.values) {
            true => self.out.note(Record::Responded { branch, response }),
            false => self.out.force(Record::Responded { branch, response }),
        }
    }
}
