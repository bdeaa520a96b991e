//! Measures how far a subscription has read its broker.

use std::{collections::VecDeque, convert::Infallible, time::Duration};

use handfast_brokers::{Meter, ReadProgress};
use handfast_node_features::events::groups::{BrokerProgress, SubscriptionPart};
use handfast_runtime::now_ms;

use super::subscriber::Subscriber;

const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// Most measures that the consumer has yet to catch up with.
const BEHIND_MAX: usize = 600;

/// Measures until it is dropped.
pub(super) async fn measure(subscriber: &Subscriber, meter: Option<Box<dyn Meter>>) -> Infallible {
    let (Subscriber { groups, settings, .. }, mut behind) = (subscriber, VecDeque::new());
    let Some(meter) = meter else { std::future::pending().await };
    loop {
        // Also before the first: a new consumer's messages may be on their way, and uncounted.
        tokio::time::sleep(MEASURE_EVERY).await;
        let (asked_ms, mut at) = (now_ms(), groups.at_broker(&settings.name));
        let measured = meter.progress().await;
        let whole = measured.as_ref().ok().filter(|progress| progress.trouble.is_none());
        at.waiting = whole.map(|progress| progress.waiting);
        match measured {
            Ok(now) => {
                let origin = subscriber.origin();
                let partly = |why| format!("a part of {origin} is not read: {why}");
                let trouble = now.trouble.as_ref().map(partly);
                groups.set_trouble(&settings.name, SubscriptionPart::Broker, trouble);
                catch_up(&mut at, &mut behind, (asked_ms, now));
            }
            Err(why) => tracing::debug!(subscription = settings.name, %why, "no lag is known"),
        }
        groups.set_at_broker(&settings.name, at);
    }
}

fn catch_up(
    at: &mut BrokerProgress,
    behind: &mut VecDeque<(u64, ReadProgress)>,
    now: (u64, ReadProgress),
) {
    if behind.len() == BEHIND_MAX {
        behind.pop_back();
    }
    behind.push_back(now.clone());
    if let Some(last) = behind.iter().rposition(|(_, earlier)| now.1.has_read_all_of(earlier)) {
        at.read_up_to_ms = behind[last].0;
        behind.drain(..=last);
    }
}

/// Shows that nothing is known of the messages that wait.
pub(super) fn forget(Subscriber { groups, settings, .. }: &Subscriber) {
    let at = groups.at_broker(&settings.name);
    groups.set_at_broker(&settings.name, BrokerProgress { waiting: None, ..at });
}
