//! NATS JetStream.
//!
//! `async-nats` carries the requests. JetStream's own requests are made here, because the library's
//! consumers fetch ahead, and lose their batch when a wait is given up.

mod check;
mod consumer;
mod link;
mod malformed;
mod message;
mod meter;
mod publish;
mod stream;

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::timeout;

use self::{consumer::Puller, link::Link, stream::Stream};
use crate::{
    Access, Broker, Consumer, Failure, Finding, FirstMessage, Gap, Incoming, Outgoing, Pending,
    Settings, Start, address::Address, tls,
};

const PORT: u16 = 4222;

pub(crate) fn open(settings: Settings) -> Result<Arc<dyn Broker>, String> {
    let address = Address::parse(&settings.url, PORT)?;
    if !address.path.is_empty() || address.options.iter().any(|it| !is_handshake_first(it)) {
        return Err("after its hosts, an address of NATS may have only `?handshake_first=true`: \
                    remove the rest"
            .into());
    }
    if address.user.is_some() && settings.secret.is_none() && address.secret(&settings)?.is_none() {
        return Err("the address has a user but no password: give one, or give a token as the \
                    secret and name no user"
            .into());
    }
    if tls::is_wanted(&settings) {
        tls::config(&settings)?;
    }
    let (shared, links) = Default::default();
    Ok(Arc::new(Nats { settings, address, shared, links }))
}

/// Whether an option of the address says that the server begins with TLS.
fn is_handshake_first((name, value): &(String, String)) -> bool {
    name == "handshake_first" && value == "true"
}

struct Nats {
    settings: Settings,
    address: Address,
    /// For all but consumers. Locked while it connects, so that there is one attempt at a time.
    shared: tokio::sync::Mutex<Option<Arc<Link>>>,
    /// All that are in use, to close them.
    links: Mutex<Vec<Weak<Link>>>,
}

impl Nats {
    async fn connect(&self) -> Result<Arc<Link>, Failure> {
        let link = Arc::new(Link::connect(&self.address, &self.settings).await?);
        let mut links = self.links.lock();
        links.retain(|link| link.strong_count() > 0);
        links.push(Arc::downgrade(&link));
        Ok(link)
    }

    async fn link(&self) -> Result<Arc<Link>, Failure> {
        let mut shared = self.shared.lock().await;
        *shared = shared.take().filter(|link| link.is_sound());
        match &*shared {
            Some(link) => Ok(Arc::clone(link)),
            None => Ok(Arc::clone(shared.insert(self.connect().await?))),
        }
    }

    async fn pull(
        &self,
        from: &str,
        name: &str,
        begin: FirstMessage<'_>,
    ) -> Result<Box<dyn Consumer>, Failure> {
        message::check_subject(from, true)?;
        // Its own connection, so that a large batch delays no acknowledgement of a publisher.
        Ok(Box::new(Puller::start(self.connect().await?, from, name, begin).await?))
    }

    /// Limits the time of a call that publishes nothing.
    async fn in_time<T>(
        &self,
        call: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        // A little longer than a request waits, so that a silent connection is noticed.
        let limit = self.settings.timeout + self.settings.timeout / 10;
        let late = |_| Failure::Unavailable(format!("NATS does not answer within {limit:?}"));
        timeout(limit, call).await.map_err(late)?
    }
}

impl Broker for Nats {
    fn kind(&self) -> &'static str {
        "nats"
    }

    fn check_name(&self, destination: &str, access: Access) -> Result<(), Failure> {
        message::check_subject(destination, access == Access::Read)
    }

    fn stored_at_ms(&self, message: &Incoming) -> Option<u64> {
        let (_, time_ns) = message.place.as_deref()?.rsplit_once('/')?;
        Some(time_ns.parse::<u64>().ok()? / 1_000_000)
    }

    fn publish(&self, messages: Vec<Outgoing>) -> Pending<'_, Vec<Result<(), Failure>>> {
        Box::pin(async move {
            let began = tokio::time::Instant::now();
            match self.in_time(self.link()).await {
                Ok(link) => publish::all(&link, &messages, began).await,
                Err(failure) => vec![Err(failure); messages.len()],
            }
        })
    }

    fn attribute_header(&self, name: &str, value: &str) -> (String, String) {
        (format!("ce-{name}"), message::attribute_value(value))
    }

    fn destination<'a>(&'a self, to: &'a str) -> Pending<'a, Result<usize, Failure>> {
        Box::pin(self.in_time(async move {
            message::check_subject(to, false)?;
            let link = self.link().await?;
            link.stream(to).await?.most_bytes(&link)
        }))
    }

    fn subscribe<'a>(
        &'a self,
        from: &'a str,
        name: &'a str,
        start: Start,
    ) -> Pending<'a, Result<Box<dyn Consumer>, Failure>> {
        Box::pin(self.in_time(self.pull(from, name, FirstMessage::At(start))))
    }

    fn end<'a>(&'a self, from: &'a str) -> Pending<'a, Result<String, Failure>> {
        Box::pin(self.in_time(async move {
            message::check_subject(from, true)?;
            Ok(Stream::of(&*self.link().await?, from).await?.end())
        }))
    }

    fn subscribe_after<'a>(
        &'a self,
        from: &'a str,
        name: &'a str,
        end: &'a str,
    ) -> Pending<'a, Result<Box<dyn Consumer>, Failure>> {
        Box::pin(self.in_time(self.pull(from, name, FirstMessage::After(end))))
    }

    fn has_history<'a>(&'a self, from: &'a str) -> Pending<'a, Result<bool, Failure>> {
        Box::pin(self.in_time(async move {
            message::check_subject(from, true)?;
            let link = self.link().await?;
            Stream::of(&link, from).await?.has_messages(&link, from).await
        }))
    }

    fn gap<'a>(
        &'a self,
        from: &'a str,
        name: &'a str,
    ) -> Pending<'a, Result<Option<Gap>, Failure>> {
        Box::pin(self.in_time(async move {
            message::check_subject(from, true)?;
            let link = self.link().await?;
            let stream = Stream::of(&link, from).await?;
            let what = format!("CONSUMER.INFO.{}.{}", stream.name, message::as_name(name));
            let is_known = link.ask(&what, &serde_json::Value::Null).await?.is_some();
            Ok((!is_known && stream.has_messages(&link, from).await?).then_some(Gap::Forgotten))
        }))
    }

    fn create<'a>(&'a self, destination: &'a str) -> Pending<'a, Result<(), Failure>> {
        Box::pin(self.in_time(async move {
            message::check_subject(destination, true)?;
            Stream::create(&*self.link().await?, destination).await
        }))
    }

    fn ping(&self) -> Pending<'_, Result<(), Failure>> {
        Box::pin(self.in_time(async move { self.link().await?.ping().await }))
    }

    fn check<'a>(&'a self, destinations: &'a [String]) -> Pending<'a, Vec<Finding>> {
        let checking = async move { check::all(&*self.link().await?, destinations).await };
        Box::pin(async move {
            self.in_time(checking).await.unwrap_or_else(|why| vec![check::unreachable(&why)])
        })
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            let links: Vec<_> = self.links.lock().drain(..).filter_map(|l| l.upgrade()).collect();
            // A connection that takes longer ends when its last user drops it.
            let _ =
                timeout(Duration::from_secs(1), join_all(links.iter().map(|l| l.close()))).await;
            if let Ok(mut shared) = self.shared.try_lock() {
                *shared = None;
            }
        })
    }
}
