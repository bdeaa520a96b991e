//! Lets requests for the first gid of a restarted run reach its work. An application knows only
//! that gid, and the log may forget the first run while a later try is still open.

use handfast_node_base::problem::{Problem, codes};
use handfast_wire as wire;

use super::ScopedApi;
use crate::api::{at_holder::ForwardedCommand, bulk::BulkCommand};

impl ScopedApi<'_> {
    /// What a later try shows of a run that the log has forgotten: that it has aborted, and was
    /// restarted. Without such a try, the `refusal` stands.
    pub(in crate::api) async fn forgotten_try(
        self,
        gid: &str,
        refusal: Problem,
    ) -> Result<wire::Transaction, Problem> {
        let is_missing = refusal.wire().code == codes::NO_SUCH_TRANSACTION.name;
        if !is_missing || handfast_core::id::check_name(gid).is_err() {
            return Err(refusal);
        }
        let later = self.api.later_restart(gid).await?.filter(|later| {
            self.scope.has_transaction(&later.gid, later.known.saga(), later.known.own_resources())
        });
        let Some(later) = later else { return Err(refusal) };
        let mut view =
            wire::Transaction::new(gid.into(), wire::Outcome::Aborted, wire::State::Aborted);
        view.saga = later.known.saga().map(String::from);
        view.labels.extend(later.known.labels().iter().cloned());
        view.restarted_as = Some(later.gid);
        Ok(view)
    }

    /// The response to an abort, from that of the gid's machine. If the run was restarted and its
    /// newest try has aborted too, that try is cancelled, so that no bulk restart takes it.
    pub(in crate::api) async fn finish_abort(
        self,
        gid: &str,
        response: Result<wire::Transaction, Problem>,
        (reason, by): (String, &str),
    ) -> Result<wire::Transaction, Problem> {
        let aborted = match response {
            Ok(known) if known.outcome == wire::Outcome::Committed => {
                return Err(Problem::new(&codes::WRONG_STATE, "it is committed").with(known));
            }
            Ok(known) if known.outcome == wire::Outcome::Aborted && known.saga.is_some() => known,
            Ok(other) => return Ok(other),
            Err(refusal) => {
                let forgotten = self.forgotten_try(gid, refusal).await?;
                self.api.check_newest_aborted(gid, &[]).await?;
                forgotten
            }
        };
        let Ok(newest) = self.api.newest_try(gid).await else {
            return Ok(crate::model::view::unknown(gid));
        };
        if let Some(newest) = newest.filter(|newest| newest.gid != gid) {
            let abort = wire::Bulk { reason, ..Default::default() };
            let abort = BulkCommand::Abort(abort);
            let command =
                ForwardedCommand::Bulk { command: abort.clone().into(), scope: self.scope.clone() };
            let (_, call) = command.to(&newest.gid, by);
            let here = Box::pin(abort.give_one(self, &newest.gid, by));
            self.api.role.run_at_holder(&newest.gid, call, here).await?;
        }
        Ok(aborted)
    }
}
