//! Reads a message whose attributes are where the subscription's settings say.

use std::sync::Arc;

use handfast_brokers::Incoming;
use handfast_node_base::config::Subscription;

use super::{converters::connect_payload, message::Message};

/// `origin` is the source of plain JSON.
pub(super) fn read(
    incoming: &Incoming,
    origin: &str,
    settings: &Subscription,
) -> Result<Message, String> {
    let (templates, received) = (&settings.attributes, Some(Arc::new(incoming.clone())));
    let is_unwanted = |kind: &String| !settings.types.is_empty() && !settings.types.contains(kind);
    // A message of another type need not be JSON, nor have the other attributes.
    let outside = Message { received: received.clone(), ..Message::default() };
    let kind = templates.kind.as_ref().and_then(|template| outside.fill(template).ok());
    if kind.as_ref().is_some_and(is_unwanted) {
        return Ok(Message { kind, ..outside });
    }
    let types = if templates.kind.is_some() { &[][..] } else { &settings.types };
    let mut message = Message { received, ..Message::read(incoming, origin, types)? };
    if *templates == Default::default() {
        return Ok(message);
    }
    // Without such settings it stays whole, because templates may name its `payload`.
    let is_plain = message.source == origin;
    if is_plain && let Some(payload) = connect_payload(message.data.text()) {
        message.data = payload;
    }
    // A CloudEvent that lacks the value keeps its own attribute.
    let before = message.clone();
    let value = |template: &Option<String>, own: Option<&String>| match template
        .as_ref()
        .map(|template| before.fill(template))
    {
        Some(Err(_)) if !is_plain && own.is_some() => Ok(own.cloned()),
        Some(filled) => filled.map(Some),
        None => Ok(own.cloned()),
    };
    message.kind = value(&templates.kind, before.kind.as_ref())?;
    if !message.kind.as_ref().is_some_and(is_unwanted) {
        message.id = value(&templates.id, Some(&before.id))?.unwrap_or_default();
        message.correlationid = value(&templates.correlationid, before.correlationid.as_ref())?;
    }
    Ok(message)
}
