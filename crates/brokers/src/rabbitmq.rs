//! RabbitMQ, by AMQP 0-9-1.
//!
//! One connection publishes, and each consumer has its own: a broker that is short of memory stops
//! reading from publishers, and only acknowledgements can relieve it.

mod check;
mod connect;
mod consume;
mod declare;
mod frames;
mod message;
mod meter;
mod properties;
mod publish;

use std::sync::{Arc, Weak};

use futures_util::future::join_all;
use lapin::{Connection, ErrorKind, protocol::constants::REPLY_SUCCESS};
use parking_lot::Mutex;

use self::{connect::Login, declare::Destination, publish::Publisher};
use crate::{Access, Broker, Consumer, Failure, Finding, Outgoing, Pending, Settings, Start};

/// How long [`Broker::close`] waits for the broker's answers.
const CLOSE_WITHIN: std::time::Duration = std::time::Duration::from_secs(1);

const ACCESS_REFUSED: u16 = 403;
const NOT_FOUND: u16 = 404;
const RESOURCE_LOCKED: u16 = 405;
const PRECONDITION_FAILED: u16 = 406;
const NOT_ALLOWED: u16 = 530;

pub(crate) fn open(settings: Settings) -> Result<Arc<dyn Broker>, String> {
    let login = Login::new(settings)?;
    Ok(Arc::new(RabbitMq { login, publisher: <_>::default(), connections: <_>::default() }))
}

struct RabbitMq {
    login: Login,
    /// Locked while it connects, so that callers share one connection.
    publisher: tokio::sync::Mutex<Option<Arc<Publisher>>>,
    /// All that are in use, to close them.
    connections: Mutex<Vec<Weak<Connection>>>,
}

impl RabbitMq {
    async fn connect(&self, purpose: &str) -> Result<Arc<Connection>, Failure> {
        let connection = Arc::new(self.login.connect(purpose).await?);
        let mut connections = self.connections.lock();
        connections.retain(|connection| connection.strong_count() > 0);
        connections.push(Arc::downgrade(&connection));
        Ok(connection)
    }

    /// The connection that publishes; a new one if the last has failed.
    async fn publisher(&self) -> Result<Arc<Publisher>, Failure> {
        let mut current = self.publisher.lock().await;
        let publisher = match current.take().filter(|last| last.connection.status().connected()) {
            Some(last) => last,
            None => Arc::new(Publisher::new(self.connect("publisher").await?)),
        };
        *current = Some(Arc::clone(&publisher));
        publisher.takes_messages()?;
        Ok(publisher)
    }

    /// Limits the time of a call that sends no message.
    async fn in_time<T>(
        &self,
        call: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        tokio::time::timeout(self.login.timeout(), call).await.unwrap_or_else(|_| Err(silent()))
    }
}

impl Broker for RabbitMq {
    fn kind(&self) -> &'static str {
        "rabbitmq"
    }

    fn check_name(&self, destination: &str, _: Access) -> Result<(), Failure> {
        Destination::parse(destination).map(drop)
    }

    fn publish(&self, messages: Vec<Outgoing>) -> Pending<'_, Vec<Result<(), Failure>>> {
        let destinations: Vec<_> = messages.iter().map(|message| message.to.clone()).collect();
        Box::pin(async move {
            let results = self.publish_if_routed(messages).await.into_iter().zip(destinations);
            let routed = |(result, to): (Result<bool, Failure>, String)| {
                if result? { Ok(()) } else { Err(publish::unrouted(&to)) }
            };
            results.map(routed).collect()
        })
    }

    fn publish_if_routed(
        &self,
        messages: Vec<Outgoing>,
    ) -> Pending<'_, Vec<Result<bool, Failure>>> {
        Box::pin(async move {
            let until = tokio::time::Instant::now() + self.login.timeout();
            match self.in_time(self.publisher()).await {
                Ok(publisher) => publisher.publish(&messages, until).await,
                Err(failure) => vec![Err(failure); messages.len()],
            }
        })
    }

    fn destination<'a>(&'a self, to: &'a str) -> Pending<'a, Result<usize, Failure>> {
        Box::pin(self.in_time(async move {
            let destination = Destination::parse(to)?;
            let publisher = self.publisher().await?;
            let _turn = publisher.turn().await?;
            destination.find(&publisher.connection).await?;
            Ok(publisher.most_bytes())
        }))
    }

    /// A queue has no positions. What it holds is for its consumers, wherever they want to start.
    fn subscribe<'a>(
        &'a self,
        from: &'a str,
        name: &'a str,
        _: Start,
    ) -> Pending<'a, Result<Box<dyn Consumer>, Failure>> {
        Box::pin(self.in_time(async move {
            let from = Destination::parse(from)?;
            let connection = self.connect(name).await?;
            consume::subscribe(connection, &from, name, self.login.timeout()).await
        }))
    }

    fn create<'a>(&'a self, destination: &'a str) -> Pending<'a, Result<(), Failure>> {
        Box::pin(self.in_time(async move {
            Destination::parse(destination)?.create(&self.publisher().await?.connection).await
        }))
    }

    fn ping(&self) -> Pending<'_, Result<(), Failure>> {
        Box::pin(self.in_time(async move {
            self.publisher().await?.connection.create_channel().await.map(drop).map_err(failure)
        }))
    }

    fn check<'a>(&'a self, destinations: &'a [String]) -> Pending<'a, Vec<Finding>> {
        Box::pin(async move {
            let mut findings = Vec::new();
            let checked = self.in_time(async {
                check::check(&self.publisher().await?.connection, destinations, &mut findings).await
            });
            let failed = checked.await.err();
            findings.extend(failed.as_ref().map(check::unreachable));
            findings
        })
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            let connections = std::mem::take(&mut *self.connections.lock());
            let open: Vec<_> = connections.iter().filter_map(Weak::upgrade).collect();
            let closing = open.iter().map(|open| open.close(REPLY_SUCCESS, "closed".into()));
            // One that has failed is closed already, and one that is blocked cannot answer.
            let _ = tokio::time::timeout(CLOSE_WITHIN, join_all(closing)).await;
        })
    }
}

fn silent() -> Failure {
    Failure::Unavailable("RabbitMQ does not answer in time".into())
}

/// The code and the text with which the broker has closed a channel or a connection.
fn reply(error: &lapin::Error) -> Option<(u16, &str)> {
    let ErrorKind::ProtocolError(error) = error.kind() else { return None };
    Some((error.get_id(), error.get_message().as_str()))
}

/// Whether the broker says that a queue or an exchange does not exist. The code alone is also that
/// of a queue whose node is down.
fn is_missing(error: &lapin::Error) -> bool {
    matches!(reply(error), Some((NOT_FOUND, text)) if text.starts_with("NOT_FOUND - no "))
}

/// The failure of a call that has sent no message.
fn failure(error: lapin::Error) -> Failure {
    let Some((code, text)) = reply(&error) else {
        return Failure::Unavailable(format!("no connection to RabbitMQ: {error}"));
    };
    let lasts = match code {
        ACCESS_REFUSED | PRECONDITION_FAILED => true,
        NOT_ALLOWED => !text.contains("limit"),
        _ => is_missing(&error),
    };
    let said = format!("RabbitMQ says: {text}");
    if lasts { Failure::Refused(said) } else { Failure::Unavailable(said) }
}
