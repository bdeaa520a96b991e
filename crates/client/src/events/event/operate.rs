//! Operator commands for the event store.

use hyper::Method;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Error, Handfast,
    connection::link::json,
    wire::{
        ClockReset, Fence, RemoveRetention, ResetClock, ResetFence, RetentionRule, RetentionRules,
    },
};

impl Handfast {
    /// The retention rules of streams.
    ///
    /// # Errors
    /// They could not be read.
    pub async fn retention(&self) -> Result<RetentionRules, Error> {
        self.link.read("/v1/retention".into()).await
    }

    /// Adds a retention rule, or replaces that for the same stream or prefix. Events beyond its
    /// limits are deleted from now on, also those that are there. Returns all rules.
    ///
    /// # Errors
    /// Nothing has changed, unless there was [no answer](Error::NoAnswer). Then call it again.
    pub async fn set_retention(&self, rule: &RetentionRule) -> Result<RetentionRules, Error> {
        self.operate_store("/v1/retention:set", rule).await
    }

    /// Removes a retention rule, if it is there. Returns the other rules.
    ///
    /// # Errors
    /// As [`set_retention`](Self::set_retention).
    pub async fn remove_retention(&self, rule: &RemoveRetention) -> Result<RetentionRules, Error> {
        self.operate_store("/v1/retention:remove", rule).await
    }

    /// Lowers the newest token that the event store knows of a lock, after a wrong one was used.
    ///
    /// # Errors
    /// Nothing has changed, unless there was [no answer](Error::NoAnswer). The request is not
    /// repeated then, because a newer token may have arrived in the meantime.
    pub async fn reset_fence(&self, reset: &ResetFence) -> Result<Fence, Error> {
        let (path, body) = ("/v1/events:reset-fence".into(), Some(json(reset)));
        let call = self.link.call_once(Method::POST, path, body, self.link.timeout).await;
        self.changed(call, |_| false)
    }

    /// Lets new events get the time of the node's machine again, after its clock was ahead.
    ///
    /// # Errors
    /// As [`set_retention`](Self::set_retention).
    pub async fn reset_clock(&self, reset: &ResetClock) -> Result<ClockReset, Error> {
        self.operate_store("/v1/events:reset-clock", reset).await
    }

    async fn operate_store<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Error> {
        let call = self.link.call(Method::POST, path.into(), Some(json(body)), self.link.timeout);
        self.changed(call.await, |_| false)
    }
}
