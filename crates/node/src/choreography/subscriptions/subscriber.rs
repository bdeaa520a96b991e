//! What all parts of one subscription share.

use std::{sync::Arc, time::Duration};

use handfast_brokers::{Broker, Incoming};
use handfast_node_base::{
    config::{Subscription, subscription_store::SubscriptionStore},
    platform::{backoff::Backoff, context::Context},
    problem::{Problem, codes},
};
use handfast_node_coordinator::Transactions;
use handfast_node_features::events::{
    Events,
    groups::{Groups, SubscriptionPart},
};
use handfast_wire as wire;
use prometheus_client::metrics::{counter::Counter, family::Family};
use tokio::sync::oneshot;

use super::{
    attributes,
    message::Message,
    notes::Notes,
    waits::{OpenRun, Waits},
};
use crate::{choreography::retried_runs::LostPeriod, sagas::Definitions};

/// A failure of the node is shown as trouble once the pauses are this long. Most pass before.
const PAUSE_OF_TROUBLE: Duration = Duration::from_millis(100);

/// Messages by subscription and result.
pub(super) type Counts = Family<[(&'static str, String); 2], Counter>;

/// One subscription, with the parts of the node that it uses.
pub(super) struct Subscriber {
    pub settings: Subscription,
    pub context: Context,
    pub transactions: Transactions,
    pub sagas: Definitions,
    pub events: Events,
    pub groups: Groups,
    pub counts: Counts,
    pub notes: Notes,
    /// Held while a broker's message is given one of the keys that the group can park.
    pub parking: tokio::sync::Mutex<()>,
    pub waits: Waits,
    /// The last position of the event store when the node started.
    pub history_to: u64,
    pub lost_period: LostPeriod,
}

/// What became of a message that needs nothing more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Handled {
    /// Its action is on disk.
    Done,
    /// Its action was there already.
    Repeated,
    /// It is not for this subscription.
    Ignored,
    /// Its run has aborted, and that is the saga's answer.
    Aborted,
}

/// Why a message is not handled.
#[derive(Debug)]
pub(super) enum NotHandled {
    /// The node or a broker cannot work now. It says nothing about the message.
    Later(String),
    /// It counts as an attempt, and the last one parks the message.
    Failed(String),
    /// The message is parked, however many attempts are left.
    NeedsOperator(String),
    /// Its saga may have run before a loss, so it is parked without an attempt.
    MayHaveRun(String),
    /// Its run goes on, and the later messages of its key wait. It counts as no attempt.
    Waits(OpenRun),
}

impl From<Problem> for NotHandled {
    fn from(problem: Problem) -> Self {
        let passes = [codes::ON_HOLD, codes::NOT_WRITTEN, codes::EVENTS_PREPARED, codes::UNKNOWN];
        let passes = passes.iter().any(|code| is(&problem, code));
        match passes || problem.wire().status == 503 {
            true => Self::Later(problem.to_string()),
            false => Self::Failed(problem.to_string()),
        }
    }
}

impl std::fmt::Display for NotHandled {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Later(why)
            | Self::Failed(why)
            | Self::NeedsOperator(why)
            | Self::MayHaveRun(why) => f.write_str(why),
            Self::Waits(run) => run.fmt(f),
        }
    }
}

/// Whether the problem has this code.
pub(super) fn is(problem: &Problem, code: &codes::Code) -> bool {
    problem.wire().code == code.name
}

impl Subscriber {
    pub fn name(&self) -> &str {
        &self.settings.name
    }

    pub fn store(&self) -> SubscriptionStore<'_> {
        SubscriptionStore(self.name())
    }

    /// The source of the node's own events.
    pub fn own_source(&self) -> String {
        format!("/handfast/{}", self.transactions.coordinator().cluster())
    }

    /// Reads a message of the subscription's broker.
    pub fn read(&self, incoming: &Incoming) -> Result<Message, String> {
        attributes::read(incoming, &self.origin(), &self.settings)
    }

    /// The source of plain JSON.
    pub fn origin(&self) -> String {
        format!("/{}/{}", self.settings.broker.as_deref().unwrap_or_default(), self.settings.from)
    }

    /// A gid or an event's id that only this subscription has, and only for this message.
    pub fn own_id(&self, message: &Message) -> String {
        format!("{}-{}", self.name(), message.digest())
    }

    pub async fn append_one(&self, event: wire::NewEvent) -> Result<wire::AppendedEvents, Problem> {
        let events = vec![event];
        self.events.append(wire::AppendEvents { events, ..wire::AppendEvents::default() }).await
    }

    pub fn broker(&self, name: &str) -> Result<Arc<dyn Broker>, String> {
        let broker = self.transactions.coordinator().participants().broker(name);
        broker.ok_or_else(|| format!("the resource `{name}` is not a broker"))
    }

    pub fn count(&self, result: &str, messages: usize) {
        let labels = [("subscription", self.name().into()), ("result", result.into())];
        self.counts.get_or_create(&labels).inc_by(messages as u64);
    }

    pub fn count_handled(&self, handled: Handled) {
        let result = match handled {
            Handled::Done => "done",
            Handled::Repeated => "repeated",
            Handled::Ignored => "ignored",
            Handled::Aborted => "aborted",
        };
        self.count(result, 1);
    }

    /// Pauses after a failure, and shows it if it is a broker's or lasts.
    pub async fn stumble(&self, side: SubscriptionPart, why: String, backoff: &mut Backoff) {
        if side == SubscriptionPart::Broker || backoff.next() >= PAUSE_OF_TROUBLE {
            self.groups.set_trouble(self.name(), side, Some(why));
        }
        backoff.wait().await;
    }

    /// Notes that this side works.
    pub fn goes_on(&self, side: SubscriptionPart) {
        self.groups.set_trouble(self.name(), side, None);
    }

    /// Does work in a task of its own, until the receiver is dropped. Within one task, appends
    /// would not share their syncs.
    pub fn aside<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (mut tell, told) = oneshot::channel();
        let work = Box::pin(work);
        self.context.tasks.spawn_unboxed(async move {
            tokio::select! {
                done = work => drop(tell.send(done)),
                () = tell.closed() => {}
            }
        });
        told
    }
}
