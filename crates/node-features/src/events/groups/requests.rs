//! The API of consumer groups: workers take, acknowledge and fail events, and operators create,
//! list, repair and delete groups.
//!
//! The server's routes call these methods. Each checks the token's scope and that this node may
//! act, validates the request, and passes it to the group's state machine. So each also fails if
//! one of these checks does, or if the group does not exist.

use std::sync::Arc;

use handfast_core::group::{Answer, Ask};
use handfast_node_base::{
    config::subscription_store::SubscriptionStore,
    platform::{context::Permit, operator_commands::needed_reason},
    problem::{Problem, codes},
};
use handfast_wire as wire;

use super::{Groups, checks, loss::LossVerdict, view};

impl Groups {
    /// Checks that the node may act, and the name of a group.
    async fn admit_name(&self, name: &str) -> Result<Arc<str>, Problem> {
        self.1.check_name("group", name)?;
        self.0.events.ownership().check().await?;
        checks::name(name)
    }

    /// As [`Groups::admit_name`], for a group that must exist.
    async fn admit(&self, name: &str) -> Result<Arc<str>, Problem> {
        let name = self.admit_name(name).await?;
        self.check_streams(&name).await.map(|()| name)
    }

    /// Creates a group, unless it is there with the same settings. Returns it, and whether it is
    /// new.
    ///
    /// # Errors
    /// The settings are wrong, or the group has others.
    pub async fn create(
        &self,
        name: &str,
        mut settings: wire::GroupSettings,
    ) -> Result<(wire::ConsumerGroup, bool), Problem> {
        let name = self.admit_name(name).await?;
        if let Err(detail) = SubscriptionStore::check_user_group(&name) {
            return Err(Problem::new(&codes::BAD_GROUP, detail).cure("Choose another name."));
        }
        self.narrow(&mut settings)?;
        let is_new = self.add(&name, settings).await?;
        Ok((self.state(&name, wire::FailingFilter::default()).await?, is_new))
    }

    /// A page of groups, by name.
    ///
    /// # Errors
    /// The filter is wrong.
    pub async fn list(&self, filter: wire::GroupFilter) -> Result<wire::GroupPage, Problem> {
        self.0.events.ownership().check().await?;
        self.1.ranges(&filter.prefix)?;
        self.page(filter).await
    }

    /// One group, with a page of its failing keys.
    ///
    /// # Errors
    /// There is no such group.
    pub async fn show(
        &self,
        name: &str,
        filter: wire::FailingFilter,
    ) -> Result<wire::ConsumerGroup, Problem> {
        let name = self.admit(name).await?;
        match self.state(&name, filter).await {
            Err(problem) if problem.wire().code == codes::NO_SUCH_GROUP.name => {
                self.subscription_without_group(&name).ok_or(problem)
            }
            shown => shown,
        }
    }

    /// Deletes a group, with its position.
    ///
    /// # Errors
    /// There is no such group.
    pub async fn delete(&self, name: &str, by: &str) -> Result<(), Problem> {
        self.admit(name).await?;
        self.check_not_reserved(name)?;
        self.remove(name).await?;
        tracing::warn!(group = name, by, "an operator deleted a consumer group");
        Ok(())
    }

    /// As [`Groups::delete`], also for the group of a subscription.
    pub async fn remove(&self, name: &str) -> Result<(), Problem> {
        let group = self.admit(name).await?;
        match self.ask(&group, Ask::Delete).await? {
            Answer::Deleted => {
                self.0.troubles.forget(name);
                self.0.backlogs.forget(name);
                self.0.retries.lock().remove(name);
                self.0.loss_verdicts.lock().remove(name);
                self.0.loops.set_stopping(&group, false);
                Ok(())
            }
            other => Err(view::refused(name, other)),
        }
    }

    /// Gives events to a worker, and waits if there are none. If the returned future is dropped,
    /// the worker gets none.
    ///
    /// # Errors
    /// There is no such group, or its next event cannot be read.
    pub async fn take(
        &self,
        name: &str,
        take: wire::TakeEvents,
        permit: &dyn Permit,
    ) -> Result<wire::TakenEvents, Problem> {
        let name = self.admit(name).await?;
        self.check_not_reserved(&name)?;
        let waits = take.wait_ms.is_some_and(|wait_ms| wait_ms > 0);
        if waits {
            // A long poll must not keep other requests from being served.
            permit.wait()?;
        }
        let taken = self.lease(&name, take, permit).await?;
        self.0.backlogs.note_worker(&name);
        if waits {
            // Another node may have taken over during the wait. The lease then expires by itself.
            self.0.events.ownership().check_not_fenced().await?;
        }
        Ok(taken)
    }

    /// Acknowledges events: no worker gets them again. May be repeated.
    ///
    /// # Errors
    /// The worker no longer has them, or an earlier event with the same key is not handled.
    pub async fn done(&self, name: &str, done: wire::EventsDone) -> Result<(), Problem> {
        let name = self.admit(name).await?;
        let wire::EventsDone { lease, positions, release } = done;
        let ask = Ask::Done { lease: checks::lease(&lease)?, events: positions, is_last: release };
        match self.ask(&name, ask).await? {
            Answer::Done => {
                self.0.backlogs.note_worker(&name);
                Ok(())
            }
            other => Err(view::refused(&name, other)),
        }
    }

    /// Takes the keys in `reasons` from a lease. Their events wait so long, and hold up no others.
    ///
    /// # Errors
    /// As for [`Groups::done`].
    pub async fn postpone(
        &self,
        name: &str,
        lease: &str,
        reasons: impl IntoIterator<Item = (String, String)>,
        after_ms: u64,
    ) -> Result<(), Problem> {
        let (name, lease) = (self.admit(name).await?, checks::lease(lease)?);
        let reasons = reasons.into_iter().map(|(key, why)| (key.into(), checks::failure(why)));
        let ask = Ask::Postpone { lease, reasons: reasons.collect(), after_ms };
        match self.ask(&name, ask).await? {
            Answer::TriesAgain { .. } => Ok(()),
            other => Err(view::refused(&name, other)),
        }
    }

    /// Records that the handler of an event has failed.
    ///
    /// # Errors
    /// As for [`Groups::done`].
    pub async fn failed(
        &self,
        name: &str,
        failed: wire::EventFailed,
    ) -> Result<wire::AfterFailure, Problem> {
        let name = self.admit(name).await?;
        let wire::EventFailed { lease, position, reason } = failed;
        let lease = checks::lease(&lease)?;
        let reason = checks::failure(reason);
        match self.ask(&name, Ask::Failed { lease, position, reason }).await? {
            Answer::TriesAgain { after_ms } => Ok(wire::AfterFailure::Retry { after_ms }),
            Answer::Parked => Ok(wire::AfterFailure::Parked),
            Answer::Skipped => Ok(wire::AfterFailure::Skipped),
            other => Err(view::refused(&name, other)),
        }
    }

    /// Extends a lease to its full time.
    ///
    /// # Errors
    /// The worker no longer has the events.
    pub async fn renew(
        &self,
        name: &str,
        renew: wire::RenewEvents,
    ) -> Result<wire::RenewedEvents, Problem> {
        let name = self.admit(name).await?;
        match self.ask(&name, Ask::Renew { lease: checks::lease(&renew.lease)? }).await? {
            Answer::Renewed { left_ms: lease_ms } => Ok(wire::RenewedEvents { lease_ms }),
            other => Err(view::refused(&name, other)),
        }
    }

    /// Has the events of parked keys handled again, and tries failing events at once.
    ///
    /// # Errors
    /// No event with the given key fails.
    pub async fn retry(
        &self,
        name: &str,
        retry: wire::RetryKeys,
        by: &str,
    ) -> Result<wire::RetriedKeys, Problem> {
        let name = self.admit(name).await?;
        let key = retry.key;
        if key.as_deref().is_some_and(|key| self.is_lost_key(&name, key)) {
            let keys = self.give_loss_verdict(&name, LossVerdict::Run, by).await?;
            return Ok(wire::RetriedKeys { keys });
        }
        self.note_retry(&name, key.as_deref()).await?;
        match self.ask(&name, Ask::Retry { key: key.as_deref().map(Into::into) }).await? {
            Answer::Resumed { keys } => {
                tracing::info!(group = &*name, key, keys, by, "an operator retried events");
                Ok(wire::RetriedKeys { keys: keys as u64 })
            }
            other => Err(view::refused(&name, other)),
        }
    }

    /// Skips the event for which a key is parked.
    ///
    /// # Errors
    /// The key is not parked, or for another event.
    pub async fn skip(&self, name: &str, skip: wire::SkipEvent, by: &str) -> Result<(), Problem> {
        let name = self.admit(name).await?;
        let wire::SkipEvent { key, position, reason } = skip;
        let why: Box<str> = format!("{by}: {}", needed_reason(reason)?).into();
        if position.is_none() && self.is_lost_key(&name, &key) {
            return self.give_loss_verdict(&name, LossVerdict::Skip, &why).await.map(drop);
        }
        match self.ask(&name, Ask::Skip { key: key.into(), position, why }).await? {
            Answer::Skipped => Ok(()),
            other => Err(view::refused(&name, other)),
        }
    }
}
