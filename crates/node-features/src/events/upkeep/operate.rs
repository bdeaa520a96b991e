//! The operator commands of the event store, which the server's routes call.
//!
//! They list, set and remove retention rules. They also reset two values that otherwise only rise,
//! and so would never recover from a wrong value: the newest fencing token of a lock, and the
//! store's clock. Each change is logged with the operator's name.

use handfast_events::store::{Command, Reset};
use handfast_node_base::problem::Problem;
use handfast_runtime::now_ms;
use handfast_wire as wire;

use super::{clock, retention::Target};
use crate::events::{Events, checks::check_reason};

impl Events {
    /// The retention rules of streams.
    ///
    /// # Errors
    /// The node must not act, or is stopping.
    pub async fn retention_rules(&self) -> Result<wire::RetentionRules, Problem> {
        self.check_active().await?;
        Ok(self.shown(self.blocking(|events, _| events.retention().rules().list()).await?))
    }

    /// The rules that can apply to a stream in the scope.
    fn shown(&self, mut all: wire::RetentionRules) -> wire::RetentionRules {
        all.rules.retain(|rule| match (&rule.stream, &rule.prefix) {
            (_, Some(prefix)) => !self.scope().within(prefix).is_empty(),
            (stream, None) => stream.as_ref().is_some_and(|name| self.scope().has_name(name)),
        });
        all
    }

    /// Checks that a rule applies to no stream outside the scope.
    fn check_target(&self, stream: Option<&str>, prefix: Option<&str>) -> Result<(), Problem> {
        stream.map_or(Ok(()), |stream| self.scope().check_name("stream", stream))?;
        prefix.map_or(Ok(()), |prefix| self.scope().check_name("prefix", prefix))
    }

    /// Adds a retention rule, or replaces that for the same stream or prefix. Returns all rules.
    ///
    /// # Errors
    /// The rule is wrong, or could not be stored.
    pub async fn set_retention(
        &self,
        rule: wire::RetentionRule,
        by: &str,
    ) -> Result<wire::RetentionRules, Problem> {
        self.check_target(rule.stream.as_deref(), rule.prefix.as_deref())?;
        self.check_active().await?;
        let what = format!("{rule:?}");
        let rules = self.write(move |events, _| events.retention().set(rule)).await??;
        tracing::info!(what, by, "a retention rule was set");
        Ok(self.shown(rules))
    }

    /// Removes a retention rule, if it is there. Returns the other rules.
    ///
    /// # Errors
    /// The request is wrong, or the change could not be stored.
    pub async fn remove_retention(
        &self,
        asked: wire::RemoveRetention,
        by: &str,
    ) -> Result<wire::RetentionRules, Problem> {
        self.check_target(asked.stream.as_deref(), asked.prefix.as_deref())?;
        self.check_active().await?;
        let target = Target::new(asked.stream, asked.prefix)?;
        let what = format!("{target:?}");
        let rules = self.write(move |events, _| events.retention().remove(&target)).await??;
        tracing::info!(what, by, "a retention rule was removed");
        Ok(self.shown(rules))
    }

    /// Sets the newest fencing token that the store knows of a lock.
    ///
    /// # Errors
    /// The request is wrong, or the change could not be stored.
    pub async fn reset_fence(
        &self,
        asked: wire::ResetFence,
        by: &str,
    ) -> Result<wire::Fence, Problem> {
        self.scope().check_name("lock", &asked.lock)?;
        self.check_active().await?;
        let wire::ResetFence { lock, token, reason } = asked;
        check_reason(&reason)?;
        self.carry_out(Command::Reset(Reset::Fence { lock: lock.clone(), token })).await?;
        tracing::warn!(lock, token, by, reason, "a fence of the event store was reset");
        Ok(wire::Fence { lock, token })
    }

    /// Lets new events get the time of the machine again, after its clock was ahead.
    ///
    /// # Errors
    /// The request is wrong, or the change could not be stored.
    pub async fn reset_clock(
        &self,
        asked: wire::ResetClock,
        by: &str,
    ) -> Result<wire::ClockReset, Problem> {
        self.check_active().await?;
        let wire::ResetClock { reason } = asked;
        check_reason(&reason)?;
        let was_ahead_ms = clock::ahead_ms(self.open_store()?);
        if was_ahead_ms > 0 {
            self.carry_out(Command::Reset(Reset::Clock)).await?;
            tracing::warn!(was_ahead_ms, by, reason, "the clock of the event store was reset");
        }
        Ok(wire::ClockReset { at_ms: now_ms(), was_ahead_ms })
    }
}
