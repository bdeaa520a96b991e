//! `handfast stream append`.

use std::path::Path;

use handfast_client::{
    Handfast,
    wire::{AppendEvents, NewEvent},
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    BATCH_BYTES, PATIENCE,
    lines::{self, Lines},
    page,
};
use crate::{
    args::Append,
    cmd::file,
    exit::{Exit, Failure},
    output::Output,
};

/// The events of a file that are in the store.
#[derive(Default, Serialize)]
pub struct Sent {
    /// Their number.
    pub events: usize,
    /// How many of them were there before.
    pub repeated: usize,
    /// The position of the last one.
    pub position: u64,
}

pub async fn run(hf: &Handfast, append: Append, output: &Output) -> Result<Exit, Failure> {
    if let Some(file) = &append.file {
        let lines = Lines::open(file)?;
        let sent = all(&hf.with_timeout(PATIENCE), lines, &append).await?;
        output.data(&sent, page::sent);
        return Ok(Exit::Ok);
    }
    let event = NewEvent {
        stream: append.stream.unwrap_or_default(),
        event_type: append.event_type.unwrap_or_default(),
        id: append.id,
        tags: append.tags,
        data: json("--data", append.data)?,
        metadata: json("--metadata", append.metadata)?,
        schema_version: append.schema_version,
        personal: json("--personal", append.personal)?,
        time: append.time,
    };
    let (events, expect, fence) = (vec![event], append.expect, append.fence);
    let mut append = AppendEvents { events, expect, fence, ..AppendEvents::default() };
    let appended = hf.append_events(&mut append).await.map_err(|error| {
        let id = append.events[0].id.as_deref().unwrap_or_default();
        Failure::of_change(
            error,
            "the event was appended",
            &format!("the same command with --id {id}"),
        )
    })?;
    output.data(&appended, page::appended);
    Ok(Exit::Ok)
}

/// The value of a flag. Unlike other files, this is JSON only, and is kept as it is written.
fn json<T: DeserializeOwned + Default>(flag: &str, given: Option<String>) -> Result<T, Failure> {
    let Some(given) = given else { return Ok(T::default()) };
    let text = given.strip_prefix('@').map(|name| file::read(Path::new(name))).transpose()?;
    handfast_saga::request(text.as_ref().unwrap_or(&given))
        .map_err(|error| Failure::new(Exit::Usage, format!("{flag}: {error}")))
}

/// Appends all lines, batch by batch.
async fn all(hf: &Handfast, mut lines: Lines, flags: &Append) -> Result<Sent, Failure> {
    let ids = flags.ids.as_deref();
    let (mut sent, mut done) = (Sent::default(), 0);
    loop {
        let batch = batch(&mut lines, flags.batch, ids);
        let (numbers, events): (Vec<_>, Vec<_>) = match batch {
            Ok(events) if events.is_empty() => return Ok(sent),
            Ok(events) => events.into_iter().unzip(),
            Err(why) => return Err(stopped(Failure::new(Exit::Usage, why), done)),
        };
        let mut append =
            AppendEvents { events, fence: flags.fence.clone(), ..AppendEvents::default() };
        let appended = hf.append_events(&mut append).await.map_err(|error| {
            let what =
                format!("the events of the lines {} to {} were appended", done + 1, lines.number);
            let again = match ids {
                Some(_) => "the same command; it appends each event once",
                None => "handfast stream read --since 1h, to see whether they are there",
            };
            stopped(in_lines(Failure::of_change(error, &what, again), &numbers), done)
        })?;
        sent.events += append.events.len();
        sent.repeated += if appended.repeated { append.events.len() } else { 0 };
        (sent.position, done) = (appended.position, lines.number);
    }
}

/// Names the lines of the file where the node names the events of a batch.
fn in_lines(mut failure: Failure, numbers: &[u64]) -> Failure {
    for (index, number) in numbers.iter().enumerate() {
        failure.message = (failure.message)
            .replace(&format!("`events[{index}]."), &format!("line {number}: `"))
            .replace(&format!("`events[{index}]`"), &format!("line {number}"));
    }
    failure
}

/// A failure after so many lines are done. Something has happened then.
fn stopped(mut failure: Failure, done: u64) -> Failure {
    if done > 0 {
        let rest = if failure.exit == Exit::Unknown { "" } else { ", and no others" };
        failure.message += &format!("; the events up to line {done} are appended{rest}");
        if failure.exit != Exit::Unknown {
            failure.exit = Exit::No;
        }
    }
    failure
}

/// The next events with the numbers of their lines: so many, or fewer if the lines are long. None
/// at the end. `ids` is the beginning of the ids of events that have none.
fn batch(
    lines: &mut Lines,
    most: usize,
    ids: Option<&str>,
) -> Result<Vec<(u64, NewEvent)>, String> {
    let (mut events, mut bytes) = (Vec::new(), 0);
    while events.len() < most
        && bytes < BATCH_BYTES
        && let Some(line) = lines.next()?
    {
        let number = lines.number;
        let mut event = lines::event(&line).map_err(|why| format!("line {number}: {why}"))?;
        event.id = event.id.or_else(|| Some(format!("{}:{number}", ids?)));
        events.push((number, event));
        bytes += line.len();
    }
    Ok(events)
}
