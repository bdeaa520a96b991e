//! The consumer group of a subscription.

use std::time::Duration;

use handfast_node_base::{
    config::{Action, subscription_store::SubscriptionStore},
    problem::{Problem, codes},
};
use handfast_node_features::events::groups::SubscriptionPart;
use handfast_wire::{self as wire, GroupSettings, GroupStart};

use super::{
    held,
    subscriber::{NotHandled, Subscriber, is},
};

/// Leases need no renewing: the node is the only worker, and ends them when it joins again.
const LEASE_MS: u64 = 24 * 60 * 60 * 1_000;
const WAIT: Duration = Duration::from_secs(60);
const WORKER: &str = "the node";

impl Subscriber {
    /// Makes the group, or gives it the present settings. Ends the leases of an earlier worker.
    pub(super) async fn join(&self) -> Result<(), NotHandled> {
        // A group's settings cannot be changed. This one keeps the position while it is replaced.
        let (name, spare) = (self.name(), self.store().spare_group());
        let (group, moving) = (self.groups.stored(name).await?, self.groups.stored(&spare).await?);
        match group {
            Some(group) if !is_ours(&group) => {
                self.groups.reserve(name, false);
                let why = "a group for other workers has the subscription's name: rename one";
                return Err(Problem::new(&codes::GROUP_DIFFERS, why).into());
            }
            Some(group) if group.settings == self.wanted(Some(group.settings.from)) => {
                for wire::GroupLease { lease, .. } in group.leases {
                    self.done(&lease, Vec::new(), true).await?;
                }
            }
            Some(group) => {
                let from = Some(self.next_of(&group)?);
                if moving.is_some() {
                    self.groups.remove(&spare).await?;
                }
                self.groups.create_reserved(&spare, self.wanted(from)).await?;
                self.groups.remove(name).await?;
                self.groups.create_reserved(name, self.wanted(from)).await?;
                tracing::info!(subscription = name, ?from, "a subscription has changed");
            }
            None => self.create_group(moving).await?,
        }
        self.groups.reserve(name, true);
        if self.groups.stored(&spare).await?.is_some() {
            self.groups.remove(&spare).await?;
        }
        Ok(())
    }

    /// Creates the missing group, at the position that an interrupted change has left, if any.
    async fn create_group(&self, moving: Option<wire::ConsumerGroup>) -> Result<(), NotHandled> {
        let old_name = self.store().legacy_spare_group();
        let old = self.groups.stored(&old_name).await?.filter(is_ours);
        let from = moving.as_ref().or(old.as_ref()).map(|group| group.settings.from);
        if from.is_none() {
            self.check_start().await?;
            if self.settings.broker.is_some() {
                let noted = self.notes.change(self.name(), |note| note.is_new = true).await;
                noted.map_err(NotHandled::Later)?;
            }
        }
        self.groups.create_reserved(self.name(), self.wanted(from)).await?;
        if old.is_some() {
            self.groups.remove(&old_name).await?;
        }
        Ok(())
    }

    /// Keeps a new subscription from running sagas for old messages, unless its settings say so.
    /// Under another name, it may have run them all.
    async fn check_start(&self) -> Result<(), NotHandled> {
        let (name, settings) = (self.name(), &self.settings);
        if settings.start.is_some() || !matches!(settings.action, Action::Run { .. }) {
            return Ok(());
        }
        let (has_history, other_cure) = match &settings.broker {
            None => (
                self.groups.has_history(name, self.history_to).await?,
                ", or to a position: after a rename, the old group's position plus 1",
            ),
            Some(broker) => {
                let broker = self.broker(broker).map_err(NotHandled::Later)?;
                let unread =
                    |why| NotHandled::Later(format!("{} is not read: {why}", self.origin()));
                (broker.has_history(&settings.from).await.map_err(unread)?, "")
            }
        };
        if !has_history {
            return Ok(());
        }
        let why = format!(
            "the subscription is new, and its source has old messages. Set \
             `subscriptions.{name}.start` to `start` to run a saga for each of them, to `end` for \
             none{other_cure}. Then restart the node"
        );
        self.groups.set_trouble(name, SubscriptionPart::Group, Some(why));
        // Only a restart changes the settings.
        std::future::pending().await
    }

    /// Where a group with other settings goes on.
    fn next_of(&self, group: &wire::ConsumerGroup) -> Result<GroupStart, Problem> {
        let was_at_broker = group.settings.prefix == self.store().held_prefix();
        let why = if was_at_broker != self.settings.broker.is_some() {
            "the subscription was moved between a broker and the event store: give it a new name"
        } else if group.parked + group.resuming > 0 {
            "the subscription was changed while messages were parked: restart with the old \
             settings, retry or skip them, and change it then"
        } else {
            return Ok(GroupStart::Position(group.position + 1));
        };
        Err(Problem::new(&codes::GROUP_DIFFERS, why))
    }

    pub(super) fn wanted(&self, from: Option<GroupStart>) -> GroupSettings {
        let settings = &self.settings;
        let (prefix, types, start) = match settings.broker {
            Some(_) => (self.store().held_prefix(), vec![held::HELD.into()], GroupStart::Start),
            None => (
                settings.from.clone(),
                settings.types.clone(),
                settings.start.unwrap_or(GroupStart::Start),
            ),
        };
        let retry = SubscriptionStore::group_retry(settings.attempts);
        let from = from.unwrap_or(start);
        GroupSettings { prefix, types, from, retry, ..GroupSettings::default() }
    }

    /// When the group was created, if it is known to be there with the present settings.
    pub(super) async fn group_created_at_ms(&self) -> Option<u64> {
        let group = self.groups.stored(self.name()).await.ok()??;
        (group.settings == self.wanted(Some(group.settings.from))).then_some(group.created_at_ms)
    }

    /// Waits for the next events.
    pub(super) async fn take(
        &self,
        limit: usize,
    ) -> Result<(String, Vec<wire::TakenEvent>), Problem> {
        loop {
            if let Some(taken) = self.take_within(limit, WAIT).await? {
                return Ok(taken);
            }
        }
    }

    /// The next events with their lease, if some come within this time.
    pub(super) async fn take_within(
        &self,
        limit: usize,
        wait: Duration,
    ) -> Result<Option<(String, Vec<wire::TakenEvent>)>, Problem> {
        let take = wire::TakeEvents {
            worker: WORKER.into(),
            limit: Some(limit),
            wait_ms: wait.as_millis().try_into().ok(),
            lease_ms: Some(LEASE_MS),
            ..wire::TakeEvents::default()
        };
        let taken = self.groups.take_reserved(self.name(), take).await?;
        Ok(taken.lease.map(|lease| (lease, taken.events)))
    }

    /// Acknowledges events. With `release`, the others of the lease are handed out again.
    pub(super) async fn done(
        &self,
        lease: &str,
        positions: Vec<u64>,
        release: bool,
    ) -> Result<(), Problem> {
        if positions.is_empty() && !release {
            return Ok(());
        }
        let done = wire::EventsDone { lease: lease.into(), positions: Some(positions), release };
        match self.groups.done(self.name(), done).await {
            // Nothing of it was left.
            Err(problem) if release && is(&problem, &codes::EVENTS_LEASE_LOST) => Ok(()),
            done => done,
        }
    }

    /// Counts an attempt at an event. The lease loses all events with its key.
    pub(super) async fn failed(
        &self,
        lease: &str,
        position: u64,
        reason: String,
    ) -> Result<(), Problem> {
        self.count("failed", 1);
        let failed = wire::EventFailed { lease: lease.into(), position, reason };
        self.groups.failed(self.name(), failed).await.map(drop)
    }
}

fn is_ours(group: &wire::ConsumerGroup) -> bool {
    SubscriptionStore::is_subscription_retry(&group.settings.retry)
}
