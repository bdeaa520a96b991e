//! Builds the broker's message for a call, with the id, key and headers by which receivers drop
//! duplicates and send replies. `Publisher` calls it for each attempt. This file also gives an
//! upper bound of the message's size, so that a message that is too large is refused before the
//! commit.

use handfast_brokers::{Broker, Outgoing};
use handfast_core::plan::Call;
use handfast_node_base::template::broker_message::MessageForm;
use handfast_participants::{
    LaterReply, ServiceCall,
    service::{idempotency_key, uuid_key},
};

/// The header in which a call brings its order key. It is the key of a message without one.
pub(crate) const ORDER_KEY: &str = "handfast-order-key";

/// Room for the id, the key and the headers that are added when a message leaves.
const ADDED_BYTES_MAX: usize = 3 * 1024;

/// An upper bound of the size of the message that a call becomes, in bytes.
pub(crate) fn size(call: &Call) -> usize {
    let headers = call.headers.iter().map(|(name, value)| name.len() + value.len());
    let body = MessageForm::split(&call.body).map_or(call.body.len(), |(form, event)| {
        let written = form.write(event, None);
        // NATS may write three bytes for each of an attribute.
        written.body.len() + 3 * (written.size() - written.body.len())
    });
    ADDED_BYTES_MAX + call.path.len() + headers.sum::<usize>() + body
}

/// Whether the message of a call has a key of its own.
pub(crate) fn has_key(call: &Call) -> bool {
    MessageForm::split(&call.body).is_some_and(|(form, _)| form.key.is_some())
}

/// The message for a call. For a saga's step, `command` has the data that its receiver needs to
/// reply, and the destination for the reply.
pub(super) fn outgoing(
    mut call: ServiceCall,
    command: Option<(LaterReply, &str)>,
    broker: Option<&dyn Broker>,
) -> Outgoing {
    let branch = call.take_id();
    let ServiceCall { gid, verb, attempt, call, trace, trace_state, has_uuid_key, .. } = call;
    let Call { path: to, mut headers, body, key: edits, .. } = call;
    let mut key = headers.extract_if(.., |(name, _)| name == ORDER_KEY).next().map(|it| it.1);
    headers.retain(|(name, _)| name != "content-type");
    let call_key = idempotency_key(&branch, verb, edits);
    // With the gid, because run ids may come again after a loss of the log.
    let mut id = format!("{gid}/{call_key}");
    let mut add = |name: &str, value: String| {
        if !value.is_empty() {
            headers.push((name.into(), value));
        }
    };
    if let Some((later, replies)) = command {
        // A command is repeated if its reply is missing, so the broker must not drop the repeat.
        id = uuid::Uuid::now_v7().to_string();
        key = Some(gid.clone());
        add("handfast-reply-to", replies.into());
        add("handfast-reply-branch", later.branch);
        add("handfast-reply-within-ms", later.within_ms.to_string());
    }
    add("idempotency-key", if has_uuid_key { uuid_key(&gid, &call_key) } else { call_key });
    add("handfast-transaction", gid);
    add("handfast-branch", branch);
    add("handfast-call", verb.name().into());
    add("handfast-attempt", attempt.to_string());
    add("traceparent", trace);
    add("tracestate", trace_state);
    let (form, event) = MessageForm::split(&body).unwrap_or_else(|| (MessageForm::default(), body));
    let written = form.write(event, broker);
    headers.extend(written.headers);
    Outgoing { to, id, key: written.key.or(key), headers, ..written }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use handfast_core::{id::BranchId, limits::NAME_BYTES_MAX, plan::Verb};
    use handfast_participants::Absent;

    use super::*;

    #[test]
    fn the_size_that_is_checked_covers_the_longest_names() {
        let (name, word) = ("n".repeat(NAME_BYTES_MAX), "w".repeat(256));
        let stored =
            Call { path: word.clone(), body: "{}".into(), key: u32::MAX, ..Call::default() };
        let mut call = stored.clone();
        call.headers.push((ORDER_KEY.into(), word.clone()));
        call.headers.push(("handfast-keep-ms".into(), u64::MAX.to_string()));
        let run = handfast_core::id::RunId { epoch: u32::MAX, number: u64::MAX };
        let cluster = handfast_core::id::Cluster::new("cluster1").unwrap();
        let call = ServiceCall {
            gid: name.clone(),
            branch: BranchId { cluster, run, index: 63 },
            verb: Verb::Undo,
            attempt: u32::MAX,
            call,
            trace: "t".repeat(55),
            trace_state: "s".repeat(512),
            within: Duration::ZERO,
            absent: Absent::Nonsense,
            is_repeated: false,
            has_uuid_key: false,
        };
        let later = LaterReply { branch: name, within_ms: u64::MAX };
        assert!(outgoing(call.clone(), Some((later, &word)), None).size() <= size(&stored));
        let delivery = outgoing(call, None, None);
        assert!(delivery.size() <= size(&stored));
        assert!(delivery.id.len() <= 255, "AMQP takes no longer one");
        assert_eq!(delivery.key, Some(word));
    }
}
