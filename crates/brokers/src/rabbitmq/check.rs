//! The settings of queues that lose messages.
//!
//! AMQP has no question for a queue's settings. But a declaration that differs from the queue is
//! refused with the first difference, so repeated declarations show them all. Policies stay unseen.

use std::collections::BTreeMap;

use lapin::{
    Connection,
    options::QueueDeclareOptions,
    types::{AMQPValue, FieldTable, ShortString},
};

use super::{
    ACCESS_REFUSED, PRECONDITION_FAILED, RESOURCE_LOCKED, declare::Destination, failure, reply,
};
use crate::{Failure, Finding, Level};

/// More than a queue has settings.
const MOST_ROUNDS: usize = 32;

/// The settings in which a queue differs from a durable one without arguments.
type Differences = BTreeMap<String, String>;

pub(super) fn unreachable(why: &Failure) -> Finding {
    let cure = "Check the address, the user and its rights, TLS, and the broker's alarms.";
    finding(Level::Error, "broker_unreachable", why.to_string(), cure)
}

fn finding(level: Level, code: &'static str, message: String, cure: &str) -> Finding {
    Finding { level, code, message, cure: cure.into() }
}

pub(super) async fn check(
    connection: &Connection,
    destinations: &[String],
    findings: &mut Vec<Finding>,
) -> Result<(), Failure> {
    connection.create_channel().await.map_err(failure)?;
    let seen =
        "RabbitMQ answers. AMQP does not show its policies, or the queues behind an exchange";
    findings.push(finding(Level::Ok, "broker_answers", seen.into(), ""));
    for name in destinations {
        match inspect(connection, name).await {
            Ok(found) => findings.extend(found),
            Err(Failure::Refused(why)) => {
                let cure = "Declare the queue or the exchange, or correct its name.";
                let message = format!("`{name}` cannot be used: {why}");
                findings.push(finding(Level::Error, "destination_missing", message, cure));
            }
            Err(other) => return Err(other),
        }
    }
    Ok(())
}

async fn inspect(connection: &Connection, name: &str) -> Result<Vec<Finding>, Failure> {
    let destination = Destination::parse(name)?;
    destination.find(connection).await?;
    let fine =
        |fact| vec![finding(Level::Ok, "destination_exists", format!("`{name}` {fact}"), "")];
    if !destination.is_queue() {
        return Ok(fine("is at an exchange that exists"));
    }
    let Some(queue) = differences(connection, &destination.key).await.map_err(failure)? else {
        let message = format!("the settings of the queue `{name}` cannot be seen");
        let cure = "Check as a user with the right `configure`, or run `rabbitmqctl list_queues`.";
        return Ok(vec![finding(Level::Warning, "queue_not_seen", message, cure)]);
    };
    let risks = risks(name, &queue);
    Ok(if risks.is_empty() { fine("is a quorum queue that drops nothing") } else { risks })
}

/// `None` if the broker does not show them.
async fn differences(
    connection: &Connection,
    queue: &ShortString,
) -> lapin::Result<Option<Differences>> {
    let mut found = Differences::new();
    let mut options = QueueDeclareOptions { durable: true, ..<_>::default() };
    let mut arguments = FieldTable::default();
    // Only streams compare it, and it is invalid: a queue that was just deleted is not created.
    arguments.insert("x-max-age".into(), AMQPValue::LongString("never".into()));
    // Otherwise the default of the virtual host would pass unseen.
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("classic".into()));
    for _ in 0..MOST_ROUNDS {
        let channel = connection.create_channel().await?;
        let declared = channel.queue_declare(queue.clone(), options, arguments.clone()).await;
        let Err(error) = declared else { return Ok(Some(found)) };
        let (name, value) = match reply(&error) {
            Some((PRECONDITION_FAILED, text)) => match difference(text) {
                Some(difference) => difference,
                None => break,
            },
            Some((ACCESS_REFUSED | RESOURCE_LOCKED, _)) => break,
            _ => return Err(error),
        };
        if found.insert(name.into(), value.into()).is_some() {
            break;
        }
        match name {
            "durable" => options.durable = false,
            "auto_delete" => options.auto_delete = true,
            "x-max-age" => return Ok(Some([("x-queue-type".into(), "stream".into())].into())),
            _ => _ = arguments.insert(ShortString::truncated(name), argument(name, value)),
        }
    }
    Ok(None)
}

/// Name and value in "inequivalent arg 'NAME' for …: received … but current is … 'VALUE' …".
fn difference(text: &str) -> Option<(&str, &str)> {
    let name = text.split_once("inequivalent arg '")?.1.split_once('\'')?.0;
    let current = text.rsplit_once("but current is ")?.1;
    let value = current.split_once('\'').map_or(Some(("", "")), |(_, rest)| rest.split_once('\''));
    Some((name, value?.0))
}

fn argument(name: &str, value: &str) -> AMQPValue {
    match (value.parse(), value.parse()) {
        _ if name.starts_with("x-dead-letter") => AMQPValue::LongString(value.into()),
        (Ok(number), _) => AMQPValue::LongLongInt(number),
        (_, Ok(truth)) => AMQPValue::Boolean(truth),
        _ => AMQPValue::LongString(value.into()),
    }
}

fn risks(name: &str, queue: &Differences) -> Vec<Finding> {
    let has = |setting: &str| queue.contains_key(setting);
    let is = |setting: &str, value: &str| queue.get(setting).is_some_and(|there| there == value);
    let (is_quorum, passes_on) = (is("x-queue-type", "quorum"), has("x-dead-letter-exchange"));
    let rejects = queue.get("x-overflow").is_some_and(|how| how.starts_with("reject-publish"));
    let all = [
        (
            has("durable") || has("auto_delete") || has("x-expires"),
            "queue_not_durable",
            "is deleted with its messages at a restart, or when it is not used",
            "Declare it durable, without `auto-delete` and `x-expires`.",
        ),
        (
            !is_quorum,
            "queue_not_quorum",
            "is a classic queue or a stream, which confirm a message before it is synced to disk",
            "Declare it with `x-queue-type: quorum`.",
        ),
        (
            (has("x-max-length") || has("x-max-length-bytes")) && !rejects,
            "queue_drops_when_full",
            "drops its oldest messages when it is full",
            "Declare it with `x-overflow: reject-publish`.",
        ),
        (
            is_quorum && !is("x-delivery-limit", "-1") && !passes_on,
            "queue_limits_deliveries",
            "drops a message that was delivered too often; the default limit is 20 from RabbitMQ 4",
            "Declare it with `x-delivery-limit: -1`, or with a dead-letter exchange.",
        ),
        (
            has("x-message-ttl") && !passes_on,
            "queue_drops_old_messages",
            "drops messages that have waited too long",
            "Declare it without `x-message-ttl`, or with a dead-letter exchange.",
        ),
        (
            passes_on && !(is("x-dead-letter-strategy", "at-least-once") && rejects),
            "dead_letters_can_be_lost",
            "passes messages to its dead-letter exchange at most once",
            "Declare it with `x-dead-letter-strategy: at-least-once` and \
             `x-overflow: reject-publish`.",
        ),
    ];
    let found = all.into_iter().filter(|(applies, ..)| *applies).map(|(_, code, fact, cure)| {
        finding(Level::Warning, code, format!("the queue `{name}` {fact}"), cure)
    });
    found.collect()
}
