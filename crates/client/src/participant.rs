//! Participants: services that handle each event once, change their own database, and publish the
//! next events if and only if that change commits.
//!
//! The emitted events are the [barrier]'s stored answer, so they commit with the work. They are
//! published after the commit. If an event arrives again, the work is skipped, and the stored
//! events are published again under the same ids.
//!
//! ```no_run
//! # #[cfg(feature = "barrier-sqlx-postgres")]
//! # mod example {
//! use handfast_client::prelude::*;
//!
//! async fn payments(hf: Handfast, pool: sqlx::PgPool) -> Result<(), Error> {
//!     let payment = hf.participant("payment");
//!     let consumer = hf.group("payment").worker("").wait_for_database(&pool);
//!     consumer.consume_until(shutdown_signal(), async move |taken| -> Result<(), BoxError> {
//!         let event = Incoming::from(taken.event);
//!         payment.handle(&event, pool.begin().await?, async |db| {
//!             sqlx::query("INSERT INTO paid VALUES ($1)").bind(&event.subject).execute(db).await?;
//!             Ok(vec![Emit::new("payments", "PaymentCompleted", event.subject.clone())])
//!         }).await
//!     }).await
//! }
//! # }
//! ```

mod commit;
mod incoming;

use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest as _, Sha256};

pub use self::{commit::Commit, incoming::Incoming};
use crate::{
    Handfast, Message, Outcome, Value,
    barrier::{self, Call, CallKind, Ref, Settled, Verdict, call},
    template,
    wire::{AppendEvents, ConsumerGroup, GroupSettings, NewEvent, RawJson},
};

/// The most events that a handler emits: a transaction has no more branches.
pub const EVENTS_MAX: usize = 64;
/// The most JSON of the events and the ids of their cause: it fits into a transaction's input.
pub const BYTES_MAX: usize = 60_000;
/// The node's limit for the names of streams and types.
const NAME_BYTES_MAX: usize = 256;

/// A service that handles events and commands once. It is cheap to clone.
#[derive(Clone)]
pub struct Participant {
    hf: Handfast,
    name: String,
    /// The resource and the destination, unless it publishes to the event store.
    broker: Option<(String, String)>,
}

crate::debug::by_name!(Participant, name);

/// An event that a handler emits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Emit {
    stream: String,
    #[serde(rename = "type")]
    event_type: String,
    data: RawJson,
}

/// The reply to a command. Send it with your broker's client, then acknowledge the command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reply {
    /// The destination.
    pub to: String,
    /// The headers, by name and value.
    pub headers: Vec<(&'static str, String)>,
    /// The answer of the work.
    pub body: Vec<u8>,
}

/// Why a message is not handled. Do not acknowledge it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The message is not a CloudEvent, or not a command. Nothing has happened.
    #[error("failed to read the message: {0}")]
    BadMessage(String),
    /// The participant's name or an emitted event is not valid. Nothing is committed.
    #[error("{0}")]
    Invalid(String),
    /// The work has committed, but its events may not be published. Handle the message again.
    #[error("the work has committed, but its events may not be published yet: {0}")]
    Publish(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl Handfast {
    /// The participant with this name: 1 to 64 of letters, digits and `. _ - :`. Under another
    /// name, it would handle each event again.
    pub fn participant(&self, name: impl Into<String>) -> Participant {
        Participant { hf: self.clone(), name: name.into(), broker: None }
    }
}

impl Emit {
    /// An event for this stream. At a broker, the stream is its subject and key.
    pub fn new(stream: &str, event_type: &str, data: impl Into<Value>) -> Self {
        let data = RawJson::of(&data.into()).expect("a value has string keys only");
        Self { stream: stream.into(), event_type: event_type.into(), data }
    }
}

impl Participant {
    /// Publishes by the node's deliveries to a destination of a broker, and not to the event store.
    #[must_use]
    pub fn publish_to(mut self, resource: &str, to: &str) -> Self {
        self.broker = Some((resource.into(), to.into()));
        self
    }

    /// Creates the consumer group of its name, with [`stop_loops`](GroupSettings::stop_loops). This
    /// is safe to repeat.
    ///
    /// # Errors
    /// There is a group of this name with other settings, or the node did not confirm it.
    pub async fn create_group(
        &self,
        settings: &GroupSettings,
    ) -> Result<ConsumerGroup, crate::Error> {
        let settings = GroupSettings { stop_loops: true, ..settings.clone() };
        self.hf.group(&self.name).create(&settings).await
    }

    /// Runs `work` in `tx` unless the event was handled before, commits, and publishes the events
    /// that the work has returned, now or then. Acknowledge the event afterwards.
    ///
    /// # Errors
    /// Errors of the work, the barrier and the node. Handle the event again: nothing is done twice.
    pub async fn handle<T, E, W>(&self, event: &Incoming, mut tx: T, work: W) -> Result<(), E>
    where
        T: Commit,
        E: From<Error> + From<barrier::Error>,
        W: AsyncFnOnce(Ref<'_, T>) -> Result<Vec<Emit>, E>,
    {
        let gid = self.gid(event);
        let call = Call::new(&gid, &self.name, CallKind::Do).map_err(|_| {
            let must = "the name of a participant must be 1 to 64 of letters, digits and . _ - :";
            Error::Invalid(must.into())
        })?;
        let settled = barrier::run(&call, &mut tx, async |db| -> Result<_, E> {
            Ok(Verdict::Done(stored(event, &work(db).await?)?))
        });
        let events: Vec<Emit> = match settled.await? {
            Settled::Done(answer) => serde_json::from_slice(&answer.bytes).ok(),
            _ => None,
        }
        .ok_or_else(|| Error::Invalid(format!("the barrier's row `{gid}` holds no events")))?;
        tx.commit().await?;
        Ok(self.publish(&gid, event, &events).await.map_err(Error::Publish)?)
    }

    /// Runs the work of a command behind the barrier, as [`barrier::run`] does, and commits.
    /// Returns no reply for a command that came after its undo.
    ///
    /// # Errors
    /// Errors of the work and the barrier; or the message is no command.
    pub async fn answer<T, E, W>(
        &self,
        command: &Incoming,
        mut tx: T,
        work: W,
    ) -> Result<Option<Reply>, E>
    where
        T: Commit,
        E: From<Error> + From<barrier::Error>,
        W: AsyncFnOnce(Ref<'_, T>) -> Result<Verdict, E>,
    {
        let why = "it has no header `handfast-reply-to`, so pass it to `handle`";
        let (call, to) = command.command.as_ref().ok_or_else(|| Error::BadMessage(why.into()))?;
        let settled = barrier::run(call, &mut tx, work).await?;
        tx.commit().await?;
        let mut headers = vec![
            (call::TRANSACTION, call.gid().to_owned()),
            (call::BRANCH, call.branch().to_owned()),
            (call::CALL, call.kind().name().to_owned()),
        ];
        if settled.status() != 200 {
            headers.push(("handfast-answer", "refused".into()));
        }
        let body = match settled {
            Settled::Late => return Ok(None),
            Settled::Done(answer) | Settled::Refused(answer) => answer.bytes,
            Settled::Empty | Settled::Missing | Settled::Contradicted => Vec::new(),
        };
        Ok(Some(Reply { to: to.clone(), headers, body }))
    }

    /// The barrier's key for an event, and the start of the ids of the events that it causes. It is
    /// stored, and the same in all SDKs.
    fn gid(&self, event: &Incoming) -> String {
        let hash = Sha256::digest(format!("{}\0{}\0{}", self.name, event.source, event.id));
        hash[..16].iter().fold("event-".to_owned(), |gid, byte| format!("{gid}{byte:02x}"))
    }

    async fn publish(
        &self,
        gid: &str,
        cause: &Incoming,
        events: &[Emit],
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        if events.is_empty() {
            return Ok(());
        }
        let mut about = about(cause);
        let Some((resource, to)) = &self.broker else {
            about["source"] = self.name.as_str().into();
            let mut append = AppendEvents::default();
            for (at, Emit { stream, event_type, data }) in events.iter().enumerate() {
                let (id, metadata) = (Some(format!("{gid}/{at}")), RawJson::of(&about)?);
                let event = NewEvent::new(stream, event_type, data)?;
                append.events.push(NewEvent { id, metadata, ..event });
            }
            self.hf.append_events(&mut append).await?;
            return Ok(());
        };
        // All goes through the input, in which the node looks for no templates.
        about["events"] = serde_json::to_value(events)?;
        let mut deliveries = self.hf.transaction(gid).input(about);
        for (at, event) in events.iter().enumerate() {
            let field = |name: &str| template(&format!("{{{{input.events.{at}.{name}}}}}"));
            let message = Message {
                subject: Some(field("stream")),
                correlationid: Some(template("{{input.correlationid}}")),
                causationid: Some(template("{{input.causationid}}")),
                ..Message::new(&field("type"), field("data")).to(to)
            };
            deliveries =
                deliveries.message(&at.to_string(), resource, message).order_key(&event.stream);
        }
        match deliveries.run().await? {
            Outcome::Committed(_) => Ok(()),
            Outcome::Aborted(abort) => Err(abort.message.into()),
            Outcome::Unknown(unknown) => Err(unknown.why.into()),
        }
    }
}

/// The stored form of the events. Refuses those that the node would refuse after the commit.
fn stored(cause: &Incoming, events: &[Emit]) -> Result<Vec<u8>, Error> {
    let fits =
        |name: &str| (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    if events.len() > EVENTS_MAX {
        let many = events.len();
        return Err(Error::Invalid(format!(
            "{many} events are emitted: emit at most {EVENTS_MAX}"
        )));
    }
    if !events.iter().all(|event| fits(&event.stream) && fits(&event.event_type)) {
        let must = "`stream` and `type` of an event must be 1 to 256 bytes, without controls";
        return Err(Error::Invalid(must.into()));
    }
    let stored = serde_json::to_vec(events).map_err(|error| Error::Invalid(error.to_string()))?;
    let bytes = stored.len() + about(cause).to_string().len();
    if bytes > BYTES_MAX && !events.is_empty() {
        let why = format!("the events and the ids of their cause have {bytes} bytes");
        return Err(Error::Invalid(format!("{why}: emit at most {BYTES_MAX}")));
    }
    Ok(stored)
}

/// What the events say about their cause.
fn about(cause: &Incoming) -> Value {
    let correlationid = cause.correlationid.as_ref().unwrap_or(&cause.id);
    json!({ "causationid": cause.id, "correlationid": correlationid })
}
