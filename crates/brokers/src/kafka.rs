//! Kafka, over the crate `krafka`.

mod check;
mod consumer;
mod fetchers;
mod given_up;
mod link;
mod message;
mod meter;
mod publish;
mod removed;
mod start;
mod topic;

use std::{sync::Arc, time::Duration};

use krafka::admin::NewTopic;
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep, timeout, timeout_at},
};

use self::{
    given_up::GivenUp,
    link::{Cluster, Link, failure, only},
};
use crate::{
    Access, Broker, Consumer, Failure, Finding, FirstMessage, Gap, Incoming, Outgoing, Pending,
    Settings, Start,
};

/// Kafka has no place for an id, so it travels in this header.
const ID: &str = "message-id";
/// The header that the CloudEvents binding names.
const CONTENT_TYPE: &str = "content-type";
/// How long the consumers get to leave their groups when the adapter is closed.
const CLOSE_WITHIN: Duration = Duration::from_millis(1500);

pub(crate) fn open(settings: Settings) -> Result<Arc<dyn Broker>, String> {
    let (cluster, closed) = (Cluster::new(settings)?, watch::Sender::new(false));
    let given_up = GivenUp::new(cluster.timeout());
    Ok(Arc::new(Kafka { cluster, link: Mutex::new(None), given_up, closed }))
}

struct Kafka {
    cluster: Cluster,
    /// For all but consumers. The first call that needs it makes it.
    link: Mutex<Option<Arc<Link>>>,
    given_up: GivenUp,
    /// Each consumer's task holds a receiver until it has left its group, and each producer's that
    /// has given-up tries until it has stopped sending them.
    closed: watch::Sender<bool>,
}

impl Kafka {
    fn deadline(&self) -> Instant {
        Instant::now() + self.cluster.timeout()
    }

    async fn link(&self, deadline: Instant) -> Result<Arc<Link>, Failure> {
        before(deadline, async {
            let mut link = self.link.lock().await;
            if *self.closed.borrow() {
                return Err(closed());
            }
            match &*link {
                Some(link) if !link.has_ended() => Ok(Arc::clone(link)),
                _ => {
                    *link = None;
                    Ok(Arc::clone(link.insert(Arc::new(self.cluster.connect().await?))))
                }
            }
        })
        .await
    }

    /// Does something that stores no message, within the time of one call.
    async fn ask<T, F>(&self, question: impl FnOnce(Arc<Link>) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let deadline = self.deadline();
        let link = self.link(deadline).await?;
        let answer = before(deadline, question(Arc::clone(&link))).await;
        if matches!(answer, Err(Failure::Unavailable(_))) {
            link.end();
        }
        answer
    }
}

impl Broker for Kafka {
    fn kind(&self) -> &'static str {
        "kafka"
    }

    fn check_name(&self, destination: &str, _: Access) -> Result<(), Failure> {
        link::check_topic(destination)
    }

    fn stored_at_ms(&self, message: &Incoming) -> Option<u64> {
        message.properties.iter().find(|(name, _)| name == "timestamp")?.1.parse().ok()
    }

    fn publish(&self, messages: Vec<Outgoing>) -> Pending<'_, Vec<Result<(), Failure>>> {
        Box::pin(async move {
            if messages.is_empty() {
                return Vec::new();
            }
            let deadline = self.deadline();
            match self.link(deadline).await {
                Ok(link) => {
                    let tries = self.given_up.begin_call(&link, self.closed.subscribe());
                    publish::publish(&link, tries, &messages, deadline).await
                }
                Err(failure) => vec![Err(failure); messages.len()],
            }
        })
    }

    fn attribute_header(&self, name: &str, value: &str) -> (String, String) {
        (format!("ce_{name}"), value.into())
    }

    fn destination<'a>(&'a self, to: &'a str) -> Pending<'a, Result<usize, Failure>> {
        Box::pin(self.ask(move |link| async move { Ok(link.topic(to).await?.most_bytes) }))
    }

    fn needs_key<'a>(&'a self, to: &'a str) -> Pending<'a, Result<bool, Failure>> {
        Box::pin(self.ask(move |link| async move { Ok(link.topic(to).await?.is_compacted) }))
    }

    fn subscribe<'a>(
        &'a self,
        from: &'a str,
        name: &'a str,
        start: Start,
    ) -> Pending<'a, Result<Box<dyn Consumer>, Failure>> {
        let begin = FirstMessage::At(start);
        Box::pin(consumer::subscribe(&self.cluster, from, name, begin, self.closed.subscribe()))
    }

    fn end<'a>(&'a self, from: &'a str) -> Pending<'a, Result<String, Failure>> {
        Box::pin(self.ask(move |link| async move { start::end(&link, from).await }))
    }

    fn subscribe_after<'a>(
        &'a self,
        from: &'a str,
        name: &'a str,
        end: &'a str,
    ) -> Pending<'a, Result<Box<dyn Consumer>, Failure>> {
        let begin = FirstMessage::After(end);
        Box::pin(consumer::subscribe(&self.cluster, from, name, begin, self.closed.subscribe()))
    }

    fn has_history<'a>(&'a self, from: &'a str) -> Pending<'a, Result<bool, Failure>> {
        Box::pin(self.ask(move |link| async move { removed::has_history(&link, from).await }))
    }

    fn gap<'a>(
        &'a self,
        from: &'a str,
        name: &'a str,
    ) -> Pending<'a, Result<Option<Gap>, Failure>> {
        Box::pin(self.ask(move |link| async move { removed::gap(&link, from, name).await }))
    }

    fn skip_removed<'a>(
        &'a self,
        from: &'a str,
        name: &'a str,
    ) -> Pending<'a, Result<(), Failure>> {
        Box::pin(self.ask(move |link| async move { removed::skip(&link, from, name).await }))
    }

    fn create<'a>(&'a self, destination: &'a str) -> Pending<'a, Result<(), Failure>> {
        Box::pin(self.ask(move |link| async move { create(&link, destination).await }))
    }

    fn ping(&self) -> Pending<'_, Result<(), Failure>> {
        Box::pin(self.ask(|link| async move {
            link.brokers().await?;
            link.describe_troubled_topics().await;
            Ok(())
        }))
    }

    fn trouble(&self) -> Option<String> {
        self.cluster.trouble()
    }

    fn check<'a>(&'a self, destinations: &'a [String]) -> Pending<'a, Vec<Finding>> {
        Box::pin(async move {
            let found = self.ask(|link| async move { check::check(&link, destinations).await });
            found.await.unwrap_or_else(|failure| vec![check::unreachable(&failure)])
        })
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            self.closed.send_replace(true);
            let closing = async {
                let link = self.link.lock().await.take();
                if let Some(link) = link {
                    link.close().await;
                }
                self.closed.closed().await;
            };
            // Kafka drops a consumer that could not leave when its session ends.
            let _ = timeout(CLOSE_WITHIN, closing).await;
        })
    }
}

async fn create(link: &Link, name: &str) -> Result<(), Failure> {
    let replicas: i16 = match link.brokers().await?.len() {
        0 | 1 => 1,
        2 => 2,
        _ => 3,
    };
    let topic = NewTopic::new(name, 3, replicas).map_err(|error| failure(&error))?;
    let topic = match replicas {
        1 => topic.with_config("flush.messages", "1"),
        _ => topic.with_config("min.insync.replicas", "2"),
    };
    match only(link.admin.create_topics([topic], Default::default()).await) {
        Ok(()) => {}
        Err(error) if link::code(&error) == Some(krafka::error::ErrorCode::TopicAlreadyExists) => {}
        Err(error) => return Err(link.failure(&error)),
    }
    // The brokers hear of it a moment after the controller.
    while link.describe(name).await.is_err() {
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// Gives up at the deadline. Only for work that stores no message.
async fn before<T>(
    deadline: Instant,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let late = |_| Err(Failure::Unavailable("Kafka does not answer in time".into()));
    timeout_at(deadline, work).await.unwrap_or_else(late)
}

fn closed() -> Failure {
    Failure::Unavailable("the connection to Kafka was closed".into())
}
