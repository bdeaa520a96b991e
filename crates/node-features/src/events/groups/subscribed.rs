//! The operations on consumer groups that only subscriptions use.
//!
//! A subscription is a rule in the settings by which the node itself reacts to messages, and it
//! keeps its progress in a group. That group is reserved, so that no other worker can take its
//! events or delete it. The subscription also reports its errors and its lag at the broker here,
//! and operators see them with the group.

use handfast_core::group::{Ask, Settings};
use handfast_node_base::{
    platform::context::Unlimited,
    problem::{Problem, codes},
};
use handfast_wire as wire;

use super::{Groups, checks, troubles::Activity, view};

/// A part of a subscription. One may go on working while another fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubscriptionPart {
    /// The part that takes the events of the subscription's group.
    Group,
    /// The part that reads a broker, or publishes.
    Broker,
    /// The part that acts on a message.
    Action,
}

/// How far a subscription has read its broker.
#[derive(Clone, Copy, Debug, Default)]
pub struct BrokerProgress {
    /// The messages that wait there; `None` if the broker does not tell.
    pub waiting: Option<u64>,
    /// The subscription has handled or held every message that the broker had at this time.
    pub read_up_to_ms: u64,
}

impl Groups {
    /// How far a subscription has read its broker.
    pub fn at_broker(&self, name: &str) -> BrokerProgress {
        self.0.at_brokers.lock().get(name).copied().unwrap_or_default()
    }

    /// Notes how far the subscription `name` has read at its broker.
    pub fn set_at_broker(&self, name: &str, at: BrokerProgress) {
        self.0.at_brokers.lock().insert(name.into(), at);
    }

    pub(super) fn add_broker_lag(&self, group: &mut wire::ConsumerGroup) {
        group.broker_lag = self.at_broker(&group.name).waiting;
        group.lag += group.broker_lag.unwrap_or(0);
    }

    /// Reserves a group for its subscription, or releases it. While the group is reserved, nobody
    /// else takes its events or deletes it.
    pub fn reserve(&self, name: &str, is_reserved: bool) {
        let mut reserved = self.0.reserved.lock();
        match is_reserved {
            true => reserved.insert(name.into()),
            false => reserved.remove(name),
        };
    }

    /// Notes which events a subscription reads, so that none expires before it has its group.
    pub fn set_source(&self, name: &str, prefix: &str, types: &[String]) {
        let types = types.iter().map(|it| it.as_str().into()).collect();
        let source = Settings { prefix: prefix.into(), types, ..Settings::default() };
        self.0.sources.lock().insert(name.into(), source);
    }

    /// The view of a subscription that cannot begin, which says why.
    pub(super) fn subscription_without_group(&self, name: &str) -> Option<wire::ConsumerGroup> {
        let settings = view::settings(self.0.sources.lock().get(name)?);
        self.1.has_name(&settings.prefix).then_some(())?;
        Some(wire::ConsumerGroup {
            name: name.into(),
            settings,
            subscription: true,
            trouble: Some(self.trouble_of(name)?),
            ..wire::ConsumerGroup::default()
        })
    }

    /// The group of this name, if one is stored.
    pub async fn stored(&self, name: &str) -> Result<Option<wire::ConsumerGroup>, Problem> {
        self.0.events.ownership().check().await?;
        match self.state(&checks::name(name)?, wire::FailingFilter::default()).await {
            Err(problem) if problem.wire().code == codes::NO_SUCH_GROUP.name => Ok(None),
            group => group.map(Some),
        }
    }

    /// Ends the wait of a key that was [postponed](Groups::postpone).
    pub async fn wake(&self, name: &str, key: &str) -> Result<(), Problem> {
        self.ask(&name.into(), Ask::Wake { key: key.into() }).await?;
        Ok(())
    }

    /// Whether it is the group of a subscription.
    pub fn is_reserved(&self, name: &str) -> bool {
        self.0.reserved.lock().contains(name)
    }

    /// Whether the node has subscriptions.
    pub fn has_reserved(&self) -> bool {
        !self.0.reserved.lock().is_empty()
    }

    /// Refuses a request that would take messages from a subscription.
    pub(super) fn check_not_reserved(&self, name: &str) -> Result<(), Problem> {
        if !self.is_reserved(name) {
            return Ok(());
        }
        let detail = format!("`{name}` is the group of a subscription, and the node is its worker");
        let cure = "Use another group, or remove the subscription from the settings and restart.";
        Err(Problem::new(&codes::BAD_GROUP, detail).cure(cure))
    }

    /// As [`Groups::create`], for the subscription itself.
    pub async fn create_reserved(
        &self,
        name: &str,
        settings: wire::GroupSettings,
    ) -> Result<(), Problem> {
        self.0.events.ownership().check().await?;
        self.add(&checks::name(name)?, settings).await.map(drop)
    }

    /// As [`Groups::take`], for the subscription itself.
    pub async fn take_reserved(
        &self,
        name: &str,
        take: wire::TakeEvents,
    ) -> Result<wire::TakenEvents, Problem> {
        self.0.events.ownership().check().await?;
        let taken = self.lease(&checks::name(name)?, take, &Unlimited).await?;
        self.0.events.ownership().check().await?;
        Ok(taken)
    }

    /// Shows why a subscription does not go on, or that it does again.
    pub fn set_trouble(&self, name: &str, side: SubscriptionPart, why: Option<String>) {
        let troubles = &self.0.troubles;
        let activity = Activity::Subscription(side);
        let Some(why) = why else { return troubles.succeeded(name, activity) };
        if troubles.put(&name.into(), activity, why.clone()).as_ref() != Some(&why) {
            tracing::warn!(subscription = name, why, "a subscription is stalled");
        }
    }

    /// Why a subscription does not go on. It may have no group yet.
    pub fn trouble_of(&self, name: &str) -> Option<String> {
        self.0.troubles.of(name)
    }

    /// The names of all subscriptions that do not go on, each with the reason.
    pub fn troubled_subscriptions(&self) -> Vec<(String, String)> {
        let reserved = self.0.reserved.lock();
        reserved.iter().filter_map(|name| Some((name.clone(), self.trouble_of(name)?))).collect()
    }
}
