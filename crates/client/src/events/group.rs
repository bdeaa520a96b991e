//! Consumer groups: workers that share the events of a node.

use std::time::Duration;

use hyper::Method;
use serde::Serialize;

use crate::{
    Error, Handfast,
    connection::{
        http::Call,
        link::{Link, escape, json, query},
    },
    wire::{
        AfterFailure, ConsumerGroup, EventFailed, EventsDone, FailingFilter, GroupFilter,
        GroupPage, GroupSettings, RenewEvents, RenewedEvents, RetriedKeys, RetryKeys, SkipEvent,
        TakeEvents, TakenEvents,
    },
};

mod worker;

pub use worker::Worker;

/// A consumer group of a node. It is cheap to clone.
///
/// ```no_run
/// use handfast_client::{Handfast, wire::{GroupSettings, TakenEvent}};
///
/// # async fn charge(_: &TakenEvent) -> Result<(), std::io::Error> { Ok(()) }
/// # async fn bill() -> Result<(), handfast_client::Error> {
/// let hf = Handfast::connect("http://127.0.0.1:7400").await?;
/// let billing = hf.group("billing");
/// billing.create(&GroupSettings { types: vec!["OrderPaid".into()], ..Default::default() }).await?;
/// billing.worker("w-1").run(async |event| charge(&event).await).await
/// # }
/// ```
#[derive(Clone)]
pub struct Group {
    link: Link,
    name: String,
}

crate::debug::by_name!(Group, name);

impl Handfast {
    /// The consumer group with this name. It need not exist yet.
    pub fn group(&self, name: impl Into<String>) -> Group {
        Group { link: self.link.clone(), name: name.into() }
    }

    /// One page of the consumer groups, by name.
    ///
    /// # Errors
    /// The list could not be read.
    pub async fn list_groups(&self, filter: &GroupFilter) -> Result<GroupPage, Error> {
        let GroupFilter { prefix, after, limit } = filter;
        let prefix = Some(prefix.as_str()).filter(|prefix| !prefix.is_empty());
        let query = page(prefix, after.as_deref(), *limit);
        self.link.read(format!("/v1/groups{query}")).await
    }
}

fn page(prefix: Option<&str>, after: Option<&str>, limit: Option<usize>) -> String {
    let limit = limit.map(|limit| limit.to_string());
    query([("prefix", prefix), ("after", after), ("limit", limit.as_deref())])
}

impl Group {
    /// Creates the group. To create it again with the same settings does no harm.
    ///
    /// # Errors
    /// There is a group of this name with other settings, or the node did not confirm it.
    pub async fn create(&self, settings: &GroupSettings) -> Result<ConsumerGroup, Error> {
        let (path, body) = (self.path(), Some(json(settings)));
        self.link.parsed(self.link.call(Method::PUT, path, body, self.link.timeout).await)
    }

    /// The state of the group, with a page of the keys whose events fail.
    ///
    /// # Errors
    /// There is no such group, or it could not be read.
    pub async fn get(&self, filter: &FailingFilter) -> Result<ConsumerGroup, Error> {
        let query = page(None, filter.after.as_deref(), filter.limit);
        self.link.read(format!("{}{query}", self.path())).await
    }

    /// A worker of the group. Its name is for people.
    pub fn worker(&self, name: impl Into<String>) -> Worker {
        Worker::new(self.clone(), name.into())
    }

    /// Takes events to handle, and waits for them for as long as `wait_ms` says. For most services,
    /// a [worker](Self::worker) is simpler.
    ///
    /// # Errors
    /// No events were taken, unless there was [no answer](Error::NoAnswer).
    pub async fn take(&self, take: &TakeEvents) -> Result<TakenEvents, Error> {
        let wait = Duration::from_millis(take.wait_ms.unwrap_or_default());
        let mut take = take.clone();
        take.request.get_or_insert_with(|| uuid::Uuid::now_v7().to_string());
        let path = format!("{}:take", self.path());
        self.link.parsed(self.link.call_within(Method::POST, path, Some(json(&take)), wait).await)
    }

    /// Acknowledges events. This is durable on return.
    ///
    /// # Errors
    /// Nothing was acknowledged, unless there was [no answer](Error::NoAnswer). It can be sent
    /// again. The [problem](Error::problem) has the code `events_lease_lost` if other workers may
    /// have the events already.
    pub async fn done(&self, done: &EventsDone) -> Result<(), Error> {
        let call = self.tell("done", done, self.link.timeout).await;
        self.link.done(call)
    }

    /// Says that the handler of an event has failed.
    ///
    /// # Errors
    /// As for [`done`](Self::done).
    pub async fn failed(&self, failed: &EventFailed) -> Result<AfterFailure, Error> {
        self.link.parsed(self.tell("failed", failed, self.link.timeout).await)
    }

    /// Extends a lease to its full time. Makes one attempt at each address.
    ///
    /// # Errors
    /// The lease was not extended, unless there was [no answer](Error::NoAnswer).
    pub async fn renew(&self, lease: &str) -> Result<RenewedEvents, Error> {
        let renew = RenewEvents { lease: lease.into() };
        self.link.parsed(self.tell("renew", &renew, Duration::ZERO).await)
    }

    /// Has the events of a parked key handled again, or of all parked keys. Events that wait for
    /// another try are tried at once. Returns the number of keys.
    ///
    /// # Errors
    /// The key is not parked, or the node did not confirm the command.
    pub async fn retry(&self, key: Option<&str>) -> Result<u64, Error> {
        let retry = RetryKeys { key: key.map(Into::into) };
        let retried = self.link.parsed(self.tell_once("retry", &retry).await);
        retried.map(|RetriedKeys { keys }| keys)
    }

    /// Skips the event for which a key is parked. The events after it are handled.
    ///
    /// # Errors
    /// The key is not parked for this event, or the node did not confirm the command.
    pub async fn skip(&self, skip: &SkipEvent) -> Result<(), Error> {
        let call = self.tell_once("skip", skip).await;
        self.link.done(call)
    }

    /// Deletes the group, with its position. The events stay in the store.
    ///
    /// # Errors
    /// There is no such group, or the node did not confirm the command.
    pub async fn delete(&self) -> Result<(), Error> {
        let call = self.link.call_once(Method::DELETE, self.path(), None, Duration::ZERO).await;
        self.link.done(call)
    }

    async fn tell(&self, verb: &str, command: &impl Serialize, patience: Duration) -> Call {
        let path = format!("{}:{verb}", self.path());
        self.link.call(Method::POST, path, Some(json(command)), patience).await
    }

    /// For a command that could hit a later failure if it arrived twice.
    async fn tell_once(&self, verb: &str, command: &impl Serialize) -> Call {
        let path = format!("{}:{verb}", self.path());
        self.link.call_once(Method::POST, path, Some(json(command)), Duration::ZERO).await
    }

    fn path(&self) -> String {
        format!("/v1/groups/{}", escape(&self.name))
    }
}
