//! Stops a subscription that cannot go on at its broker where it was, until an operator accepts it.
//!
//! The gap is held like a message, and parked at once. So it outlasts a restart, `handfast group
//! skip` accepts it, and the group remembers who did that and why. If the operator sets the
//! position at the broker instead, the node skips the gap itself.

use std::time::Duration;

use handfast_brokers::{Broker, Gap};
use handfast_node_features::events::groups::SubscriptionPart;
use handfast_wire::{NewEvent, SkipEvent, StoredEvent};

use super::{held, subscriber::Subscriber};

const LOOK_EVERY: Duration = Duration::from_secs(1);

impl Subscriber {
    fn gap_stream(&self) -> String {
        self.store().held_prefix() + "gap"
    }

    pub(super) fn is_gap(&self, event: &StoredEvent) -> bool {
        self.settings.broker.is_some() && event.stream == self.gap_stream()
    }

    /// Returns whether the broker's `consumer` has a gap, as soon as an operator has accepted it.
    pub(super) async fn accept_gap(
        &self,
        broker: &dyn Broker,
        consumer: &str,
    ) -> Result<bool, String> {
        let (name, stream, mut was_shown) = (self.name(), self.gap_stream(), false);
        loop {
            let gap = broker.gap(&self.settings.from, consumer).await.map_err(text)?;
            let is_open = self.groups.has_unhandled(name, &stream).await.map_err(text)?;
            match gap {
                None if !is_open => return Ok(false),
                Some(_) if was_shown && !is_open => return Ok(true),
                Some(gap) => {
                    self.show_gap(gap, consumer, !is_open).await?;
                    was_shown = true;
                }
                None => {
                    let reason = "the broker has a position for the subscription again".into();
                    let skip = SkipEvent { key: stream.clone(), position: None, reason };
                    // It is refused until the worker has parked the key.
                    _ = self.groups.skip(name, skip, "the node").await;
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    async fn show_gap(&self, gap: Gap, consumer: &str, is_new: bool) -> Result<(), String> {
        let (name, stream) = (self.name(), self.gap_stream());
        let (cause, effect) = match gap {
            Gap::Removed { up_to } => (
                format!("the broker has removed up to {up_to} messages before they were read"),
                "go on without them",
            ),
            Gap::Forgotten => (
                format!("the broker has forgotten how far its consumer `{consumer}` has read"),
                "read all messages again, or set that position at the broker",
            ),
        };
        let why = format!("{cause}. Run `handfast group skip {name} {stream}` to {effect}");
        if is_new {
            let (event_type, metadata) = (held::HELD.into(), held::parked(&cause));
            let event = NewEvent { stream, event_type, metadata, ..NewEvent::default() };
            self.append_one(event).await.map_err(text)?;
        }
        self.groups.set_trouble(name, SubscriptionPart::Broker, Some(why));
        Ok(())
    }
}

fn text(why: impl std::fmt::Display) -> String {
    why.to_string()
}
