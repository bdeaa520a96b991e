//! Reads the replies that services send through a message broker, and gives each reply to the saga
//! step that waits for it. Each broker with the setting `replies` gets one background task, which
//! [`consume`] starts.
//!
//! A batch is acknowledged only when each of its replies is on disk or can never count, so a crash
//! loses none. A reply that comes again changes nothing.

use std::{
    convert::Infallible,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::join_all;
use handfast_brokers::{Consumer, Failure, Incoming, Meter, Start};
use handfast_node_base::{platform::scope::Scope, problem::codes};

use super::{Api, scoped::ScopedApi};
use crate::{
    model::{VersionedTable, checks::Rules},
    resources::brokers::{Publisher, read_reply},
};

const BATCH_MAX: usize = 256;
/// The time between two tries, and between two looks at whether this node may still act.
const PAUSE: Duration = Duration::from_millis(250);
/// The longest wait before the next subscription.
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// How often the broker is asked how far the replies are read. A timeout is late by up to this.
const MEASURE_EVERY: Duration = Duration::from_secs(1);

/// The task that consumes the replies of one resource.
struct ReplyConsumer {
    api: Arc<Api>,
    rules: Arc<VersionedTable<Rules>>,
    resource: String,
    publisher: Arc<Publisher>,
    from: String,
    /// The wait after the next failure.
    pause: Duration,
}

/// Starts the consumer of a resource, if it has replies. It ends with the node's tasks.
pub(crate) fn consume(api: &Arc<Api>, rules: &Arc<VersionedTable<Rules>>, resource: &str) {
    let Some(publisher) = api.resources.publisher(resource).cloned() else { return };
    let Some(from) = publisher.replies.clone() else { return };
    let rules = Arc::clone(rules);
    let resource = resource.to_owned();
    let replies =
        ReplyConsumer { api: Arc::clone(api), rules, resource, publisher, from, pause: PAUSE };
    api.role.tasks().spawn(replies.run());
}

impl ReplyConsumer {
    async fn run(mut self) {
        let mut last_fault = String::new();
        loop {
            while self.check_active().await.is_err() {
                tokio::time::sleep(PAUSE).await;
            }
            let Err(fault) = self.consume().await;
            if fault != last_fault || self.pause == PAUSE {
                tracing::warn!(resource = self.resource, fault, "replies are not read for now");
            }
            last_fault = fault;
            tokio::time::sleep(self.pause).await;
            self.pause = PAUSE_MAX.min(2 * self.pause);
        }
    }

    /// Subscribes, and handles batches until a failure, which it returns. The broker then hands out
    /// again what was not acknowledged.
    async fn consume(&mut self) -> Result<Infallible, String> {
        let cluster = self.api.runs.cluster();
        // No subscription has such a name. NATS allows no dots in it.
        let name = format!("handfast_replies-{cluster}-{}", self.resource.replace(['.', ':'], "_"));
        // Steps whose replies the broker has removed time out, and must not stop the others.
        let skipped = self.publisher.broker.skip_removed(&self.from, &name).await;
        skipped.map_err(|why| self.report(&why))?;
        let subscribed = self.publisher.broker.subscribe(&self.from, &name, Start::Oldest).await;
        let consumer = subscribed.map_err(|why| self.report(&why))?;
        *self.publisher.replies_fault.lock() = None;
        let watching = watch(Arc::clone(&self.api), Arc::clone(&self.publisher), consumer.meter());
        tokio::select! {
            failed = self.read(consumer) => failed,
            never = watching => match never {},
        }
    }

    async fn read(&mut self, mut consumer: Box<dyn Consumer>) -> Result<Infallible, String> {
        loop {
            let batch = self.next(&mut *consumer).await?;
            let taken = join_all(batch.iter().map(|message| self.take(message))).await;
            taken.into_iter().collect::<Result<(), _>>()?;
            // A node that was replaced does not know the transactions of its successor.
            let confirmed = self.api.role.ownership().confirm().await;
            confirmed.map_err(|problem| problem.line())?;
            consumer.acknowledge().await.map_err(|why| why.to_string())?;
            self.pause = PAUSE;
        }
    }

    async fn next(&self, consumer: &mut dyn Consumer) -> Result<Vec<Incoming>, String> {
        let mut next = consumer.next(BATCH_MAX);
        loop {
            match tokio::time::timeout(PAUSE, &mut next).await {
                Ok(Err(why @ Failure::Refused(_))) => return Err(self.report(&why)),
                Ok(batch) => return batch.map_err(|why| why.to_string()),
                Err(_) => self.check_active().await?,
            }
        }
    }

    /// Gives one reply to its transaction, and returns when the message may be acknowledged. The
    /// error says why this node must stop.
    async fn take(&self, message: &Incoming) -> Result<(), String> {
        let resource = &self.resource;
        let place = message.place.as_deref();
        let (gid, reply) = match read_reply(message) {
            Ok(read) => read,
            Err(why) => {
                tracing::warn!(resource, place, why, "a reply cannot be read, and is dropped");
                return Ok(());
            }
        };
        let by = format!("a reply at {resource}");
        let all = ScopedApi::new(&self.api, &self.rules, &Scope::ALL);
        let mut has_warned = false;
        while let Err(problem) = all.reply(gid, reply.clone(), &by).await {
            self.check_active().await?;
            let code = &problem.wire().code;
            let why = problem.line();
            let open = [codes::NOT_WRITTEN, codes::NOT_ALONE, codes::UNKNOWN];
            let is_open = open.iter().any(|open| open.name == code);
            if code == codes::ON_HOLD.name {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(resource, gid, why, "replies wait for a held transaction");
                }
            } else if !problem.wire().retryable && !is_open {
                let gid = &gid[..gid.floor_char_boundary(256)];
                tracing::warn!(resource, place, gid, code, why, "a reply does not count");
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Shows a failure with the resource. Otherwise steps would time out at a healthy broker.
    fn report(&self, why: &Failure) -> String {
        let fault = format!("the replies in {:?} cannot be read: {why}", self.from);
        *self.publisher.replies_fault.lock() = Some(fault);
        why.to_string()
    }

    /// Fails if this node must not act. It passes during a hand-over, because open transactions
    /// still need their replies then.
    async fn check_active(&self) -> Result<(), String> {
        let ownership = self.api.role.ownership();
        ownership.check_for_open_work().await.map_err(|problem| problem.line())
    }
}

/// Notes how far the replies are read, and shows a part that cannot be read while the others are.
async fn watch(
    api: Arc<Api>,
    publisher: Arc<Publisher>,
    meter: Option<Box<dyn Meter>>,
) -> Infallible {
    let Some(meter) = meter else { std::future::pending().await };
    // Under steady traffic some replies always wait, so an earlier measure is caught up with.
    let mut unreached = None;
    loop {
        tokio::time::sleep(MEASURE_EVERY).await;
        let asked_ms = api.runs.now_ms();
        let Ok(now) = meter.progress().await else { continue };
        let fault = now.trouble.as_ref().map(|why| format!("some replies cannot be read: {why}"));
        *publisher.replies_fault.lock() = fault;
        for (at_ms, measure) in unreached.take().into_iter().chain([(asked_ms, now.clone())]) {
            if now.has_read_all_of(&measure) {
                publisher.replies_read_to_ms.store(at_ms, Ordering::Release);
            } else {
                unreached.get_or_insert((at_ms, measure));
            }
        }
    }
}
