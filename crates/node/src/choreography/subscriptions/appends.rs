//! Appends a message as an event, once.
//!
//! A message's id is unique only with its source, but an event's id in the whole store. So if
//! another event has the id, the new one gets an id of the subscription's own.

use handfast_events::limits;
use handfast_node_base::{
    config::subscription_store::SubscriptionStore,
    platform::context::Unlimited,
    problem::{Problem, codes},
};
use handfast_wire::{self as wire, RawJson};
use serde_json::{Map, Value};

use super::{
    held,
    message::{Message, UNTYPED, field},
    subscriber::{Handled, NotHandled, Subscriber, is},
};

impl Subscriber {
    pub(super) async fn append(
        &self,
        stream: &str,
        message: &Message,
    ) -> Result<Handled, NotHandled> {
        SubscriptionStore::check_user_stream(stream).map_err(NotHandled::Failed)?;
        // In the event store, the message itself has its id.
        if self.settings.broker.is_some()
            && limits::name("id", &message.id).is_ok()
            && let Some(handled) = self.append_with_its_id(stream, message).await?
        {
            return Ok(handled);
        }
        let appended = self.append_one(self.event(stream, self.own_id(message), message)).await?;
        Ok(if appended.repeated { Handled::Repeated } else { Handled::Done })
    }

    /// `None` if the id is that of another message.
    async fn append_with_its_id(
        &self,
        stream: &str,
        message: &Message,
    ) -> Result<Option<Handled>, Problem> {
        let has = |event: &wire::StoredEvent, name, value: &str| {
            field(&event.metadata, name).is_some_and(|there| there == value)
        };
        match self.append_one(self.event(stream, message.id.clone(), message)).await {
            Ok(appended) if !appended.repeated => Ok(Some(Handled::Done)),
            // The store does not compare metadata.
            Ok(appended) => {
                let first = self.event_at(appended.position).await?;
                let first = first.map(|first| Message::of_event(first, &self.own_source()));
                let is_same = first.is_none_or(|first| first.source == message.source);
                Ok(is_same.then_some(Handled::Repeated))
            }
            Err(problem) if is(&problem, &codes::EVENTS_CONFLICT) => {
                let position = problem.wire().failed_checks.iter().find_map(|one| one.position);
                let Some(position) = position else { return Err(problem) };
                let differs = self.event_at(position).await?.is_some_and(|first| {
                    has(&first, "source", &message.source)
                        && has(&first, "subscription", self.name())
                });
                if differs { Err(problem) } else { Ok(None) }
            }
            Err(problem) => Err(problem),
        }
    }

    fn event(&self, stream: &str, id: String, message: &Message) -> wire::NewEvent {
        let trace = message.trace();
        let metadata = [
            ("source", Some(&*message.source)),
            ("correlationid", message.correlationid.as_deref()),
            ("causationid", message.causationid.as_deref()),
            ("traceparent", Some(&*trace.parent).filter(|it| !it.is_empty())),
            ("tracestate", Some(&*trace.state).filter(|it| !it.is_empty())),
            ("subscription", Some(self.name())),
        ];
        let given = |(name, value): (&str, Option<&str>)| Some((name.into(), Value::from(value?)));
        let metadata: Map<String, Value> = metadata.into_iter().filter_map(given).collect();
        wire::NewEvent {
            stream: stream.into(),
            event_type: message.kind.clone().unwrap_or_else(|| UNTYPED.into()),
            id: Some(id),
            data: message.data.clone(),
            metadata: RawJson::of(&metadata).expect("text keys only"),
            time: message.time.clone(),
            ..wire::NewEvent::default()
        }
    }

    /// `None` if it is deleted.
    async fn event_at(&self, position: u64) -> Result<Option<wire::StoredEvent>, Problem> {
        let (after, limit) = (Some(position.saturating_sub(1)), Some(1));
        let filter = wire::EventFilter { after, limit, ..wire::EventFilter::default() };
        let page: wire::EventPage = held::parsed(&self.events.read_all(filter, &Unlimited).await?)?;
        Ok(page.events.into_iter().find(|event| event.position == position))
    }
}
