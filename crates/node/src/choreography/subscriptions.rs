//! Subscriptions: each message of a broker or the event store runs a saga, sends a signal, is
//! appended, or is published.
//!
//! Every action can be repeated without harm, so nothing is stored about a message that succeeds.
//! Each subscription has a consumer group, which retries and parks the others. It reads the event
//! store; at a broker, it reads the messages that are [`held`] there.

mod actions;
mod appends;
mod attributes;
mod consumer;
mod converters;
mod gaps;
mod given_ids;
mod group;
mod held;
mod lag;
mod loss;
mod message;
mod notes;
mod overflow;
mod pace;
mod relay;
mod runs;
mod subscriber;
#[cfg(test)]
mod tests;
mod waits;
mod worker;

use std::{sync::Arc, time::Duration};

use handfast_node_base::{
    config::{Action, Config},
    platform::context::Context,
};
use handfast_node_coordinator::Transactions;
use handfast_node_features::events::{Events, Groups};
use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use tokio::task::AbortHandle;

use self::subscriber::{Counts, Subscriber};
use crate::{choreography::retried_runs::LostPeriod, sagas::Definitions};

/// The subscriptions of a node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Subscriptions {
    names: Arc<[String]>,
    tasks: Arc<[AbortHandle]>,
    groups: Groups,
    counts: Counts,
}

impl Subscriptions {
    /// Starts all subscriptions. They wait until the node may act.
    pub(crate) fn open(
        context: &Context,
        config: &Config,
        (transactions, sagas, events, groups): (&Transactions, &Definitions, &Events, &Groups),
    ) -> Self {
        let (coordinator, counts) = (transactions.coordinator(), Counts::default());
        let (mut tasks, notes) = (Vec::new(), notes::Notes::new(context));
        groups.set_repeats_max(config.loops_repeats_max);
        let users = config.subscriptions.iter().filter_map(|settings| match &settings.action {
            Action::Run { saga, .. } => Some((settings.name.clone(), saga.clone())),
            _ => None,
        });
        sagas.set_users("subscription", users.collect());
        // The node takes no request yet. A store that is closed gives no event to anybody.
        let history_to = events.last_position().unwrap_or(0);
        let retention = Duration::from_millis(config.retention_ms);
        let lost_period = LostPeriod::new(transactions, groups.hold(), retention);
        for settings in &config.subscriptions {
            groups.reserve(&settings.name, true);
            let subscriber = Arc::new(Subscriber {
                settings: settings.clone(),
                context: context.clone(),
                transactions: transactions.clone(),
                sagas: sagas.clone(),
                events: events.clone(),
                groups: groups.clone(),
                counts: counts.clone(),
                notes: notes.clone(),
                parking: tokio::sync::Mutex::default(),
                waits: waits::Waits::default(),
                history_to,
                lost_period,
            });
            let source = subscriber.wanted(None);
            groups.set_source(&settings.name, &source.prefix, &source.types);
            if let Action::Publish { broker, to } = &settings.action
                && let Some(to) = handfast_wire::template::constant(to)
            {
                coordinator.participants().name_destinations(broker, [to]);
            }
            if let Some(broker) = &settings.broker {
                coordinator.participants().name_destinations(broker, [settings.from.clone()]);
                tasks.push(context.tasks.spawn(consumer::run(Arc::clone(&subscriber))));
            }
            tasks.push(context.tasks.spawn(worker::run(subscriber)));
        }
        let names = config.subscriptions.iter().map(|one| one.name.clone()).collect();
        Self { names, tasks: tasks.into(), groups: groups.clone(), counts }
    }

    /// Takes no more messages. Those that are not acknowledged come again at the next start.
    pub(crate) fn stop(&self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }

    /// Adds the metrics.
    pub(crate) fn register(&self, metrics: &mut Registry) {
        if self.names.is_empty() {
            return;
        }
        let help = "Messages of a subscription, by what became of them";
        metrics.register("subscription_messages", help, self.counts.clone());
        let blocked = Family::<[(&str, String); 1], Gauge>::default();
        for name in self.names.iter() {
            let is_blocked = self.groups.trouble_of(name).is_some();
            blocked.get_or_create(&[("subscription", name.clone())]).set(is_blocked.into());
        }
        metrics.register("subscription_blocked", "Whether a subscription cannot go on", blocked);
    }
}
