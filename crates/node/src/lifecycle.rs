//! The life cycle of a node, and of a share: open, fail, close.

mod incoming_calls;
pub(crate) mod node;
pub(crate) mod share;

use std::{sync::Arc, time::Duration};

use handfast_log::LogError;
use handfast_node_base::{
    config::Config,
    platform::{
        cluster::{node_calls::Transport, ownership::Ownership},
        context::Context,
        tasks::Tasks,
    },
};
use handfast_node_coordinator::{Coordinator, StartError};
use handfast_node_features::{
    events::{Events, groups::Groups},
    keys::Keys,
    locks::Locks,
};
use handfast_storage::Storage;
use tokio::{sync::watch, task::spawn_blocking};

use crate::choreography::{flows::Flows, outboxes::Outboxes, subscriptions::Subscriptions};

type OnFailure = Box<dyn FnOnce(LogError) + Send>;

/// Features that run over one storage, and end together.
pub(crate) struct Running<F> {
    pub(crate) features: F,
    life: watch::Sender<Life>,
    closes_on_drop: bool,
}

#[derive(Default)]
struct Life {
    /// Set when the node must end: how long waiting callers may take.
    grace: Option<Duration>,
    failure: Option<Arc<LogError>>,
    is_closed: bool,
}

/// All that must be stopped, as far as it was opened.
pub(crate) struct Opened {
    pub(crate) context: Context,
    pub(crate) coordinator: Option<Coordinator>,
    pub(crate) locks: Option<Locks>,
    pub(crate) keys: Option<Keys>,
    pub(crate) events: Option<Events>,
    pub(crate) groups: Option<Groups>,
    pub(crate) subscriptions: Option<Subscriptions>,
    pub(crate) outboxes: Option<Outboxes>,
    pub(crate) flows: Option<Flows>,
}

impl<F: Send + Sync + 'static> Running<F> {
    /// Runs `open` on a thread that may block. If that fails, the storage is closed on return.
    pub(crate) async fn open(
        config: &Config,
        storage: Arc<dyn Storage>,
        transport: Option<Arc<dyn Transport>>,
        open: impl FnOnce(&mut Opened, &Config) -> Result<F, StartError> + Send + 'static,
    ) -> Result<Arc<Self>, StartError> {
        let (config, life) = (config.clone(), watch::Sender::default());
        let for_open = life.clone();
        let open = move || Self::new(&config, (storage, transport), for_open, None, open);
        let opened = spawn_blocking(open).await.unwrap_or_else(|error| {
            Err(LogError::Panicked { place: "the start", message: error.to_string() }.into())
        });
        if opened.is_err() {
            closed(&life).await;
        }
        opened
    }

    /// As [`Running::open`], on this thread. Dropping the result does not close it.
    pub(crate) fn start(
        config: &Config,
        storage: Arc<dyn Storage>,
        on_failure: OnFailure,
        open: impl FnOnce(&mut Opened, &Config) -> Result<F, StartError>,
    ) -> Result<Arc<Self>, StartError> {
        Self::new(config, (storage, None), watch::Sender::default(), Some(on_failure), open)
    }

    fn new(
        config: &Config,
        (storage, transport): (Arc<dyn Storage>, Option<Arc<dyn Transport>>),
        life: watch::Sender<Life>,
        on_failure: Option<OnFailure>,
        open: impl FnOnce(&mut Opened, &Config) -> Result<F, StartError>,
    ) -> Result<Arc<Self>, StartError> {
        let closes_on_drop = on_failure.is_none();
        let grace = Duration::from_millis(config.stop_grace_ms);
        let (for_failure, location) = (life.clone(), storage.location());
        let ownership = Ownership::among(&storage, transport);
        let for_deposed = ownership.clone();
        let tasks = Tasks::new(move |error| {
            let error = for_deposed.cause_of(error);
            // Callers may finish only if the other parts can still be trusted.
            let is_lost = matches!(error, LogError::Deposed { .. } | LogError::Panicked { .. });
            let error = match on_failure {
                Some(on_failure) => {
                    let cause = error.to_string();
                    on_failure(error);
                    LogError::Unavailable { location, cause }
                }
                None => error,
            };
            for_failure.send_modify(|life| {
                life.failure = Some(Arc::new(error));
                life.grace.get_or_insert(if is_lost { Duration::ZERO } else { grace });
            });
        });
        if ownership.has_epochs() {
            tasks.spawn(ownership.clone().watch(tasks.clone()));
        }
        let context = Context { storage, tasks, ownership };
        let mut ending = Ending { opened: Some(Opened::new(context)), life: life.clone() };
        let opened = ending.opened.as_mut().expect("it was just set");
        let features = open(opened, config)?;
        ending.watch();
        Ok(Arc::new(Self { features, life, closes_on_drop }))
    }

    /// Goes on closing if this future is dropped.
    pub(crate) async fn close(&self, grace: Duration) {
        end(&self.life, grace);
        closed(&self.life).await;
    }

    /// Waits until a log has failed or a task has panicked.
    pub(crate) async fn failed(&self) -> Arc<LogError> {
        let mut life = self.life.subscribe();
        let failed = life.wait_for(|life| life.failure.is_some()).await;
        failed.ok().and_then(|life| life.failure.clone()).expect("this node has the sender")
    }
}

impl<F> Drop for Running<F> {
    fn drop(&mut self) {
        if self.closes_on_drop {
            end(&self.life, Duration::ZERO);
        }
    }
}

fn end(life: &watch::Sender<Life>, grace: Duration) {
    life.send_modify(|life| life.grace = life.grace.or(Some(grace)));
}

async fn closed(life: &watch::Sender<Life>) {
    // The error cannot happen while there is a sender.
    let _ = life.subscribe().wait_for(|life| life.is_closed).await;
}

/// Closes what was opened when the node must end, or at once if the opening fails or panics.
struct Ending {
    opened: Option<Opened>,
    life: watch::Sender<Life>,
}

impl Ending {
    fn watch(&mut self) {
        let (Some(opened), life) = (self.opened.take(), self.life.clone()) else { return };
        // Not one of the node's tasks, because it joins them.
        tokio::spawn(async move {
            let mut told = life.subscribe();
            let grace = told.wait_for(|life| life.grace.is_some()).await.map(|life| life.grace);
            let grace = grace.ok().flatten().unwrap_or_default();
            let ownership = opened.context.ownership.clone();
            tokio::select! {
                () = opened.close(grace) => {}
                () = ownership.give_up_after(grace) => {}
            }
            drop(ownership);
            life.send_modify(|life| life.is_closed = true);
        });
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        if self.opened.is_some() {
            end(&self.life, Duration::ZERO);
            self.watch();
        }
    }
}

impl Opened {
    fn new(context: Context) -> Self {
        let (coordinator, locks, keys, events, groups, subscriptions, outboxes, flows) =
            Default::default();
        Self { context, coordinator, locks, keys, events, groups, subscriptions, outboxes, flows }
    }

    async fn close(self, grace: Duration) {
        let Self {
            context,
            coordinator,
            locks,
            keys,
            events,
            groups,
            subscriptions,
            outboxes,
            flows,
        } = self;
        flows.iter().for_each(Flows::end_followers);
        subscriptions.iter().for_each(Subscriptions::stop);
        outboxes.iter().for_each(Outboxes::stop);
        if let Some(events) = &events {
            // They never end by themselves.
            events.end_followers();
        }
        // First, because transactions release their locks when they end.
        if let Some(coordinator) = &coordinator {
            coordinator.stop(grace).await;
        }
        if let Some(flows) = flows {
            flows.stop().await;
        }
        if let Some(groups) = groups {
            groups.stop().await;
        }
        if let Some(locks) = locks {
            locks.stop().await;
        }
        if let Some(keys) = keys {
            keys.stop().await;
        }
        if let Some(events) = events {
            events.stop().await;
        }
        context.tasks.close().await;
        // Only now: no task may renew a claim, or call a resource without one.
        if let Some(coordinator) = &coordinator {
            coordinator.release_resources().await;
        }
        if let Ok(Err(error)) = spawn_blocking(move || context.storage.close()).await {
            tracing::warn!(%error, "the storage was not closed cleanly; nothing is lost");
        }
        if let Some(coordinator) = coordinator {
            coordinator.telemetry().spans().flush().await;
        }
    }
}
