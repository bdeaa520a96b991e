//! Lets a message broker (Kafka, RabbitMQ or NATS) take part in transactions. `Publisher`
//! implements `Participant` by publishing each call as a message, so `execution` can treat a broker
//! like a service. The broker's acknowledgement ends a delivery. For a *command* (a saga's step) it
//! only means "accepted", as 202 does at a service, and the result comes later as a
//! [reply](read_reply).

mod destinations;
mod message;
mod reply;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use handfast_brokers::{self as brokers, Broker, Failure};
use handfast_core::{
    id::BranchId,
    plan::Verb,
    vote::{Ack, Cause, Proof, Reply},
    work::Work,
};
use handfast_node_base::{config::Resource, problem::codes, template::PUBLISH};
use handfast_participants::{
    Asked, Branch, Capabilities, Finding, InDoubt, LaterReply, Level, Participant, Pending,
    Prepared, ServiceCall, Settings, Unreachable, refusal,
};
use parking_lot::Mutex;

use self::destinations::{Destinations, unless_locked_out};
pub(crate) use self::{
    destinations::Destination,
    message::{ORDER_KEY, has_key, size},
    reply::read_reply,
};

/// How many messages may wait for their acknowledgements, for each of `connections_max`. They
/// share connections, and a broker syncs many at once.
pub(crate) const MESSAGES_PER_CONNECTION: usize = 32;

const ONLY_MESSAGES: &str = "this resource is a broker: it takes messages only";

/// A broker as a participant.
pub(crate) struct Publisher {
    pub(crate) broker: Arc<dyn Broker>,
    /// Where the receivers of commands send their replies.
    pub(crate) replies: Option<String>,
    /// Why the node cannot read the replies, if it cannot.
    pub(crate) replies_fault: Mutex<Option<String>>,
    /// Every reply that the broker had at this time has reached its transaction.
    pub(crate) replies_read_to_ms: AtomicU64,
    destinations: Destinations,
    /// The destinations that settings and stored sagas name.
    named: Mutex<BTreeSet<String>>,
}

/// Checks the settings of a broker as the start of a node does. Reads its files, but does not
/// connect.
///
/// # Errors
/// What is wrong with them, without secrets.
pub fn check_broker(settings: Settings) -> Result<(), String> {
    Publisher::open(settings, None).map(drop)
}

impl Publisher {
    /// Opens the broker's client, which does not connect yet.
    ///
    /// # Errors
    /// What is wrong with the settings, without secrets.
    pub(crate) fn open(settings: Settings, replies: Option<String>) -> Result<Self, String> {
        let name = settings.name.clone();
        let within = settings.connect_timeout;
        Ok(Self {
            broker: Resource::open_broker(settings)
                .map_err(|why| format!("resource `{name}`: {why}"))?,
            destinations: Destinations::new(within),
            named: Mutex::new(replies.iter().cloned().collect()),
            replies_read_to_ms: AtomicU64::new(if replies.is_some() { 0 } else { u64::MAX }),
            replies,
            replies_fault: Mutex::default(),
        })
    }

    /// Adds destinations to those that a check of the resource looks at.
    pub(crate) fn name(&self, destinations: impl IntoIterator<Item = String>) {
        self.named.lock().extend(destinations);
    }

    pub(crate) fn replies_read_to_ms(&self) -> u64 {
        self.replies_read_to_ms.load(Ordering::Acquire)
    }

    /// Why the replies cannot be read, or a destination takes no messages.
    pub(crate) fn trouble(&self) -> Option<String> {
        let waiting = || self.broker.trouble().map(|why| format!("some messages wait: {why}"));
        self.replies_fault.lock().clone().or_else(waiting)
    }

    /// What is known of a destination. A broker that `is_down` is not asked.
    pub(crate) async fn destination(&self, to: &str, is_down: bool) -> Destination {
        match is_down {
            true => self.destinations.last_limit(to),
            false => self.destinations.look_up(&*self.broker, to).await,
        }
    }

    /// Returns when the broker has acknowledged the message. The error is the call's answer.
    async fn publish(&self, call: ServiceCall, later: Option<LaterReply>) -> Result<(), Reply> {
        let verb = call.verb;
        let within = call.within;
        // The resource may have been of another kind, or had `replies`, when the run began.
        if call.call.method != PUBLISH {
            return Err(Reply::Broken(ONLY_MESSAGES.into()));
        }
        let command = match (later, &self.replies) {
            (None, _) => None,
            (Some(later), Some(replies)) => Some((later, replies.as_str())),
            (Some(_), None) => return Err(Reply::Broken("the resource has no `replies`".into())),
        };
        let message = message::outgoing(call, command, Some(&*self.broker));
        let to = message.to.clone();
        let published = async {
            let result = self.broker.publish(vec![message]).await.pop()?;
            Some(unless_locked_out(&*self.broker, result).await)
        };
        match tokio::time::timeout(within, published).await.ok().flatten() {
            Some(Ok(())) => Ok(()),
            Some(Err(Failure::Unavailable(why))) => Err(Reply::Unsent(why)),
            Some(Err(Failure::Unknown(why))) => Err(Reply::Unknown(why)),
            Some(Err(Failure::Refused(why))) => {
                self.destinations.forget(&to);
                let why = refusal(codes::BAD_CALL.name, Cause::Request, why);
                Err(if verb == Verb::Do { Reply::Refused(why) } else { Reply::Broken(why.message) })
            }
            None => Err(Reply::Unknown(format!("no acknowledgement within {within:?}"))),
        }
    }
}

impl Participant for Publisher {
    fn kind(&self) -> &'static str {
        self.broker.kind()
    }

    fn capabilities(&self) -> Capabilities {
        let mut can = Capabilities::NONE;
        can.takes_calls = true;
        can
    }

    fn prepare(&self, _: Branch, _: Work, _: Duration) -> Pending<'_, Prepared> {
        let why = refusal(codes::WRONG_WORK.name, Cause::Request, ONLY_MESSAGES);
        Box::pin(async { Prepared::no(why) })
    }

    fn commit(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { Ack::Broken(ONLY_MESSAGES.into()) })
    }

    fn abort(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { Ack::Broken(ONLY_MESSAGES.into()) })
    }

    fn call(&self, call: ServiceCall) -> Pending<'_, Reply> {
        Box::pin(async {
            self.publish(call, None).await.err().unwrap_or(Reply::Done(Proof::default()))
        })
    }

    fn call_or_accept(&self, call: ServiceCall, later: LaterReply) -> Pending<'_, Option<Reply>> {
        Box::pin(async { self.publish(call, Some(later)).await.err() })
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async {
            self.broker.ping().await.map_err(|why| Unreachable(why.to_string()))?;
            Ok(InDoubt::default())
        })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        let named: Vec<String> = self.named.lock().iter().cloned().collect();
        Box::pin(async move {
            let of_broker = self.broker.check(&named).await.into_iter().map(finding);
            let unread = self.replies_fault.lock().clone().map(|message| Finding {
                level: Level::Error,
                code: "replies_unread",
                message,
                cure: "let the node read the destination in `replies`: until then, every step at \
                       this broker times out"
                    .into(),
            });
            of_broker.chain(unread).collect()
        })
    }

    fn close(&self) -> Pending<'_, ()> {
        self.broker.close()
    }
}

fn finding(brokers::Finding { level, code, message, cure }: brokers::Finding) -> Finding {
    let level = match level {
        brokers::Level::Ok => Level::Ok,
        brokers::Level::Warning => Level::Warning,
        brokers::Level::Error => Level::Error,
    };
    Finding { level, code, message, cure }
}
