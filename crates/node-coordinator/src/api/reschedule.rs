//! Checks an operator's request to move the time until which a branch waits, and turns it into the
//! state machine's command. `transactions.rs` calls it for real commands and for dry runs.
//!
//! A wrong time could end a wait by accident, or have no effect. So a time is refused if it is in
//! the past, too far away, or after a deadline that would abort the transaction first.

use handfast_core::transaction::Command;
use handfast_node_base::{
    platform::operator_commands,
    problem::{Problem, codes},
};
use handfast_saga::{WAIT_MS_MAX, span, time_ms};
use handfast_wire as wire;

use super::scoped::ScopedApi;

impl ScopedApi<'_> {
    /// Returns the machine's command, and the operator's reason for it.
    pub(super) async fn checked_reschedule(
        self,
        gid: &str,
        wire::Reschedule { branch, until, reason, .. }: wire::Reschedule,
    ) -> Result<(Command, String), Problem> {
        let runs = &self.api.runs;
        if runs.loss().holds_gid(gid) {
            let detail = "the node's log has lost its end, and the wait may have ended since";
            let cure = "Let the transaction continue with `:retry` first.";
            return Err(Problem::new(&codes::ON_HOLD, detail).cure(cure));
        }
        let bad = |why: String| Problem::new(&codes::BAD_TIME, format!("`until`: {why}"));
        let now_ms = runs.now_ms();
        let until_ms = match &*until {
            wire::Reschedule::NOW => now_ms,
            time => time_ms(time).map_err(bad)?,
        };
        // A mistyped year must not end a wait.
        if until_ms < now_ms {
            let cure = "Give a later time, or `now` to end the wait at once.";
            return Err(bad(format!("it has passed {} ago", span(now_ms - until_ms))).cure(cure));
        }
        if until_ms - now_ms > WAIT_MS_MAX {
            return Err(bad("it is more than 366 days away".into()));
        }
        let known = runs.known(gid).await?;
        let can_abort = known.filter(|it| it.decision.is_none() && !it.is_past_no_return());
        let deadline_ms = can_abort.and_then(|known| known.plan?.terms.deadline_ms);
        if let Some(at_ms) = deadline_ms.filter(|at_ms| until_ms > now_ms.max(*at_ms)) {
            let left = span(at_ms.saturating_sub(now_ms));
            let why = format!("the transaction's deadline aborts it before that, in {left}");
            return Err(bad(why).cure("Give an earlier time, or move the deadline with `:extend`."));
        }
        Ok((Command::Reschedule { branch, until_ms, now_ms }, operator_commands::reason(reason)?))
    }
}
