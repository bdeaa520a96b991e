//! Backlogs. One node relays the events of its store to the broker. Then a second node subscribes
//! there, and appends them to its own store, where they are counted.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use serde::Deserialize;
use serde_json::Value;

use super::{Bus, PATIENCE, bare, start};
use crate::{
    Args, Line, Result, median,
    node::{self, Process},
    saga::Connection,
};

/// The streams, which are the keys at the broker.
pub const STREAMS: u64 = 1_000;
/// The events of one append, and of one page.
const PAGE: u64 = 1_000;
const WRITERS: u64 = 4;

/// How a node got through a backlog.
struct Drained {
    per_second: f64,
    peak_mib: f64,
}

/// The rate with the smaller backlog, and the memory with both.
pub async fn run(args: &Args, bus: &Bus) -> Result<Vec<Line>> {
    let [few, many] = args.backlog[..] else { return Err("--backlog needs two numbers".into()) };
    let (mut small, mut bare) = (Vec::new(), Vec::new());
    for _ in 0..args.rounds {
        eprintln!("a backlog of {few}, and the bare client …");
        small.push(through(args, bus, few).await?);
        let to = bus.destination().await?;
        bare.push(bare::publish(&bus.url, &to, few).await?);
        bus.count(&to, few).await?;
    }
    eprintln!("a backlog of {many} …");
    let large = through(args, bus, many).await?;
    let middle = |at: usize, of: fn(&Drained) -> f64| {
        median(small.iter().map(|both| of(&both[at])).collect())
    };
    let mut lines = vec![Line {
        what: format!("relaying {few} events"),
        ours: middle(0, |it| it.per_second),
        yardstick: median(bare),
        unit: "messages/s, against the bare client",
        aim: "≥ 0.5",
    }];
    for (at, name) in ["relay", "subscription"].into_iter().enumerate() {
        lines.push(Line {
            what: format!("{name}, backlog of {many}: peak memory"),
            ours: large[at].peak_mib,
            yardstick: middle(at, |it| it.peak_mib),
            unit: "MiB, against the smaller backlog",
            aim: "about 1",
        });
        lines.push(Line {
            what: format!("{name}, backlog of {many}: rate"),
            ours: large[at].per_second,
            yardstick: middle(at, |it| it.per_second),
            unit: "messages/s, against the smaller backlog",
            aim: "about 1",
        });
    }
    Ok(lines)
}

/// Sends so many events through the broker. Returns the figures of the relay and the subscription.
async fn through(args: &Args, bus: &Bus, events: u64) -> Result<[Drained; 2]> {
    let (sender, receiver, to) = (node::directory()?, node::directory()?, bus.destination().await?);
    let with = |subscription: String| {
        format!("resources.bus.url = '{}'\nsubscriptions.s = {{ {subscription} }}", bus.url)
    };
    let process = start(args, sender.path(), "").await?;
    fill(process.port, events).await?;
    process.terminate().await?;

    let relay = with(format!("resource = 'events', publish = 'bus', to = '{to}'"));
    let process = start(args, sender.path(), &relay).await?;
    let relayed = drain(&process, events, "/v1/groups/s", "/position").await?;
    drop(process);

    let append = with(format!("resource = 'bus', from = '{to}', append = '{{{{subject}}}}'"));
    let process = start(args, receiver.path(), &append).await?;
    let last = "/v1/events?backwards=true&limit=1";
    let appended = drain(&process, events, last, "/events/0/position").await?;
    check(process.port, events).await?;
    Ok([relayed, appended])
}

/// The data of an event.
pub fn data(number: u64) -> String {
    format!(r#"{{"number":{number},"item":"a chair","amount":2,"currency":"EUR"}}"#)
}

/// Each writer has streams of its own, so the numbers of a stream rise.
async fn fill(port: u16, events: u64) -> Result<()> {
    let event = |number| {
        let (stream, data) = (number % STREAMS, data(number));
        format!(r#"{{"stream":"order-{stream}","type":"OrderPaid","data":{data}}}"#)
    };
    let writers = (0..WRITERS).map(|writer| async move {
        let mut connection = Connection::open(port).await?;
        let mut numbers = (writer..events).step_by(WRITERS as usize).peekable();
        while numbers.peek().is_some() {
            let page: Vec<_> = numbers.by_ref().take(PAGE as usize).map(event).collect();
            let body = format!(r#"{{"events":[{}]}}"#, page.join(","));
            connection.post("/v1/events:append", body).await?;
        }
        Result::Ok(())
    });
    try_join_all(writers).await.map(drop)
}

/// Waits until the position that an answer has at `pointer` is that of the last event. The time
/// counts from the first progress, as that of the bare client does.
async fn drain(process: &Process, events: u64, path: &str, pointer: &str) -> Result<Drained> {
    let mut connection = Connection::open(process.port).await?;
    let (mut first, mut last) = (None, (0, Instant::now()));
    while last.0 < events {
        tokio::time::sleep(Duration::from_millis(20)).await;
        // The group is made a moment after the start.
        let answer = connection.get(path).await.map_err(|why| why.to_string());
        let read = answer.as_ref().ok().and_then(|it| serde_json::from_slice::<Value>(it).ok());
        let position = read.and_then(|it| it.pointer(pointer)?.as_u64()).unwrap_or_default();
        if position > last.0 {
            last = (position, Instant::now());
            first.get_or_insert(last);
        } else if last.1.elapsed() > PATIENCE {
            return Err(format!("no progress after {} of {events}: {answer:?}", last.0).into());
        }
    }
    let (position, since) = first.unwrap_or(last);
    let per_second = (events - position) as f64 / (last.1 - since).as_secs_f64();
    Ok(Drained { per_second, peak_mib: process.peak_mib()? })
}

#[derive(Deserialize)]
struct Page {
    events: Vec<Event>,
    next: u64,
}

#[derive(Deserialize)]
struct Event {
    stream: String,
    data: Data,
}

#[derive(Deserialize)]
struct Data {
    number: u64,
}

/// Checks that the receiver has every event once, and those of a stream in order.
async fn check(port: u16, events: u64) -> Result<()> {
    let (mut connection, mut due) = (Connection::open(port).await?, HashMap::new());
    let (mut after, mut count) = (0, 0);
    loop {
        let page = connection.get(&format!("/v1/events?after={after}&limit={PAGE}")).await?;
        let page: Page = serde_json::from_slice(&page)?;
        for Event { stream, data: Data { number } } in page.events {
            let due = due.entry(stream).or_insert(number % STREAMS);
            if number != *due {
                return Err(format!("event {number} has come in place of {due}").into());
            }
            (*due, count) = (number + STREAMS, count + 1);
        }
        if std::mem::replace(&mut after, page.next) == page.next {
            break;
        }
    }
    if count != events {
        return Err(format!("{count} of {events} events have arrived").into());
    }
    Ok(())
}
