//! What a client can see of settings that lose messages.

use super::{
    link::Link,
    message,
    stream::{SAFE_WINDOW, Stream, limit, time},
};
use crate::{Failure, Finding, Level};

pub(super) fn unreachable(why: &Failure) -> Finding {
    let cure = "check the address, the login and its rights, and that JetStream is enabled".into();
    Finding { level: Level::Error, code: "broker_unreachable", message: why.to_string(), cure }
}

pub(super) async fn all(link: &Link, destinations: &[String]) -> Result<Vec<Finding>, Failure> {
    link.ping().await?;
    let mut found = vec![sync(&link.client.server_info().version)];
    for subject in destinations {
        match destination(link, subject).await {
            Ok(findings) => found.extend(findings),
            Err(Failure::Refused(why)) => found.push(Finding {
                level: Level::Error,
                code: "destination_missing",
                message: format!("`{subject}` cannot be used: {why}"),
                cure: "create a stream that holds this subject and acknowledges messages".into(),
            }),
            Err(failure) => return Err(failure),
        }
    }
    Ok(found)
}

fn sync(version: &str) -> Finding {
    let numbers: Vec<u32> = version.split('.').take(2).filter_map(|n| n.parse().ok()).collect();
    let (level, message, cure) = match numbers[..] < [2, 10][..] {
        true => (
            Level::Warning,
            "acknowledges up to two minutes before it syncs, so a power failure loses messages",
            "use NATS 2.10 or later with `sync_interval: always`",
        ),
        false => (Level::Ok, "answers; a client cannot see if it has `sync_interval: always`", ""),
    };
    Finding {
        level,
        code: "nats_sync",
        message: format!("NATS {version} {message}"),
        cure: cure.into(),
    }
}

async fn destination(link: &Link, subject: &str) -> Result<Vec<Finding>, Failure> {
    message::check_subject(subject, true)?;
    let stream = Stream::of(link, subject).await?;
    let (most, config) = (stream.most_bytes(link)?, &stream.config);
    let finding = |level, code, fact: &str, cure: &str| {
        let message = format!("the stream `{}` of `{subject}` {fact}", stream.name);
        Finding { level, code, message, cure: cure.into() }
    };
    let has = |name: &str| limit(&config[name]).is_some();
    let discards = (config["discard"] != "new" && (has("max_msgs") || has("max_bytes")))
        || (has("max_msgs_per_subject") && config["discard_new_per_subject"] != true);
    let traps = [
        (
            config["storage"] == "memory",
            ("nats_memory", "is in memory, so a restart empties it"),
            "use `storage: file`",
        ),
        (
            limit(&config["num_replicas"]) < Some(3),
            ("nats_replicas", "has fewer than three replicas"),
            "use a cluster, and `num_replicas: 3`",
        ),
        (
            discards,
            ("nats_discard", "drops its oldest messages when it is full, read or not"),
            "set `discard: new`, and `discard_new_per_subject` for a limit per subject",
        ),
        (
            has("max_age"),
            ("nats_max_age", "drops messages after `max_age`, read or not"),
            "remove `max_age`, or keep it above the longest outage of a consumer",
        ),
        (
            time(&config["duplicate_window"]) < SAFE_WINDOW,
            ("nats_duplicate_window", "may forget an id before a repeat, and store it twice"),
            "set `duplicate_window` to 10 minutes or more",
        ),
        (
            config["retention"] == "interest",
            ("nats_interest", "keeps a message only for the consumers that exist when it comes"),
            "use `retention: limits`, or create all consumers first",
        ),
    ];
    let warnings = traps.into_iter().filter(|(is_there, ..)| *is_there);
    let warnings =
        warnings.map(|(_, (code, fact), cure)| finding(Level::Warning, code, fact, cure));
    let takes =
        finding(Level::Ok, "destination_exists", &format!("takes {most} bytes a message"), "");
    Ok([takes].into_iter().chain(warnings).collect())
}
