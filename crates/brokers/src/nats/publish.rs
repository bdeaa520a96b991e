//! Publishing. Each key has one message under way: JetStream may refuse or lose a message and
//! store the next, and a repeat would then come after that one.

use std::collections::{HashMap, HashSet};

use async_nats::Request;
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use super::{
    link::{Link, Silence},
    message,
};
use crate::{Failure, Outgoing};

/// The most requests that one call has under way.
const AT_ONCE: usize = 256;

pub(super) async fn all(
    link: &Link,
    messages: &[Outgoing],
    began: Instant,
) -> Vec<Result<(), Failure>> {
    let until = began + link.timeout;
    let sizes = sizes(link, messages, until).await;
    let mut lines: HashMap<_, Vec<usize>> = HashMap::new();
    for (at, Outgoing { to, key, .. }) in messages.iter().enumerate() {
        lines.entry((to, key.as_ref().ok_or(at))).or_default().push(at);
    }
    let mut lines: Vec<_> = lines.into_values().collect();
    lines.sort_unstable();
    let sending: Vec<_> =
        lines.iter().map(|line| in_order(link, messages, line, &sizes, until)).collect();
    let mut sending = stream::iter(sending).buffer_unordered(AT_ONCE);
    let held_back = "not sent, because an earlier message with its key has failed";
    let mut results = vec![Err(Failure::Unavailable(held_back.into())); messages.len()];
    while let Some(line) = sending.next().await {
        for (at, result) in line {
            results[at] = result;
        }
    }
    results
}

/// Sends the messages at these places, up to the first that fails.
async fn in_order(
    link: &Link,
    messages: &[Outgoing],
    line: &[usize],
    sizes: &HashMap<&String, Result<usize, Failure>>,
    until: Instant,
) -> Vec<(usize, Result<(), Failure>)> {
    let most = match &sizes[&messages[line[0]].to] {
        Ok(most) => *most,
        Err(failure) => return line.iter().map(|at| (*at, Err(failure.clone()))).collect(),
    };
    let mut results = Vec::new();
    for &at in line {
        let result = one(link, &messages[at], most, until).await;
        let has_failed = result.is_err();
        results.push((at, result));
        if has_failed {
            break;
        }
    }
    results
}

/// The largest message of each destination, or why it takes none.
async fn sizes<'a>(
    link: &Link,
    messages: &'a [Outgoing],
    until: Instant,
) -> HashMap<&'a String, Result<usize, Failure>> {
    let destinations: HashSet<_> = messages.iter().map(|message| &message.to).collect();
    let ask = |to: &'a String| async move {
        let late = |_| Err(Failure::Unavailable("JetStream does not answer in time".into()));
        // Longer than a request waits, so that a silent connection is noticed.
        let size = timeout_at(until + link.timeout / 10, most_bytes(link, to)).await;
        (to, size.unwrap_or_else(late))
    };
    let asking: Vec<_> = destinations.into_iter().map(ask).collect();
    stream::iter(asking).buffer_unordered(AT_ONCE).collect().await
}

/// Without a stream, a plain subscriber would get the message, and might even answer.
async fn most_bytes(link: &Link, to: &str) -> Result<usize, Failure> {
    message::check_subject(to, false)?;
    let stream = link.stream(to).await?;
    if !stream.keeps(link, to).await? {
        return Err(Failure::Unavailable(format!(
            "the stream `{}` has interest retention and no consumer of `{to}`, so it would drop \
             the message",
            stream.name
        )));
    }
    stream.most_bytes(link)
}

async fn one(link: &Link, message: &Outgoing, most: usize, until: Instant) -> Result<(), Failure> {
    let Outgoing { to, body, .. } = message;
    if body.len() > most {
        let why = format!("the message has {} bytes, and `{to}` takes {most}", body.len());
        return Err(Failure::Refused(why));
    }
    let request = Request::new().headers(message::headers(message)?).payload(body.clone());
    // What is sent at the last moment would only end as unknown.
    if Instant::now() + link.timeout / 4 > until {
        return Err(Failure::Unavailable("not sent, because NATS is too slow".into()));
    }
    match link.request(to, request, until).await {
        Ok(answer) => read(&serde_json::from_slice(&answer.payload).unwrap_or_default()),
        Err(Silence::Failed(failure)) => Err(failure),
        Err(Silence::Nobody) => {
            Err(Failure::Unavailable(format!("the stream of `{to}` has no leader, or is gone")))
        }
    }
}

/// What an acknowledgement says.
fn read(answer: &Value) -> Result<(), Failure> {
    const STORE_FAILED: u64 = 10077;
    const NO_RESOURCES: [u64; 2] = [10002, 10023];
    let Some(error) = answer.get("error") else {
        return match answer["stream"].is_string() && answer["seq"].as_u64() > Some(0) {
            true => Ok(()),
            false => Err(Failure::Unknown("the answer is no acknowledgement of JetStream".into())),
        };
    };
    let said = error["description"].as_str().unwrap_or_default();
    let why = format!("JetStream: {said}");
    Err(match error["err_code"].as_u64().unwrap_or_default() {
        STORE_FAILED if said.starts_with("maximum") => Failure::Unavailable(why),
        code if NO_RESOURCES.contains(&code) => Failure::Unavailable(why),
        _ if error["code"] == 400 => Failure::Refused(why),
        _ => Failure::Unknown(why),
    })
}
