//! The event store, compared with UmaDB and with Message DB over PostgreSQL.
//!
//! Every event has its number in its data. After each round of appends, all events are read: each
//! client's numbers must be there, in order, and no others.

mod bare;
mod follow;
mod handfast;
mod message_db;
pub mod projection;
pub mod schemas;
mod umadb;

use std::{
    collections::HashMap,
    ops::Range,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;

use self::{handfast::Node, message_db::MessageDb, umadb::UmaDb};
use crate::{Args, Line, Result, median};

const CLIENTS: usize = 64;
const WARM_UP_SECONDS: f64 = 0.5;
/// The events that are read in order.
const READ: u64 = 1_000_000;
/// Most events in one append, and on one page.
const PAGE: u64 = 1_000;

/// An event store. Its data is removed when it is dropped.
trait Store {
    /// The unit of its figures, and its name, in the report.
    const UNIT: &'static str;
    /// A connection to it.
    type Client: Client;

    /// Connects.
    async fn connect(&self) -> Result<Self::Client>;
}

/// A connection to an event store.
pub trait Client {
    /// Appends events with these numbers to a stream. They are durable on return.
    async fn append(&mut self, stream: &str, numbers: Range<u64>) -> Result<()>;

    /// Reads all events in order, and passes on the stream and the data of each.
    async fn read(&mut self, visit: impl FnMut(&str, &str) -> Result<()>) -> Result<()>;
}

/// The data of an event.
fn data(number: u64) -> String {
    format!(r#"{{"number":{number},"item":"a chair","amount":2,"currency":"EUR"}}"#)
}

/// The results for one store, by round.
#[derive(Default)]
struct Measured {
    unit: &'static str,
    many: Vec<f64>,
    one: Vec<f64>,
    read: Vec<f64>,
}

/// Runs all measurements.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let (mut ours, mut umadb, mut message_db) = Default::default();
    let postgres = args.postgres.first().ok_or("a PostgreSQL server is needed")?;
    let mut bare = Vec::new();
    for round in 1..=args.rounds {
        eprintln!("events: round {round}: appends …");
        appends(&Node::start(args).await?, args, &mut ours).await?;
        bare.push(bare::one_client(args.seconds).await?);
        if let Some(program) = &args.umadb {
            appends(&UmaDb::start(program).await?, args, &mut umadb).await?;
        }
        if let Some(sql) = &args.message_db {
            appends(&MessageDb::create(postgres, sql).await?, args, &mut message_db).await?;
        }
    }
    eprintln!("events: reading {READ} …");
    reads(&Node::start(args).await?, args, &mut ours).await?;
    if let Some(program) = &args.umadb {
        reads(&UmaDb::start(program).await?, args, &mut umadb).await?;
    }
    if let Some(sql) = &args.message_db {
        reads(&MessageDb::create(postgres, sql).await?, args, &mut message_db).await?;
    }
    let rivals = [umadb, message_db].into_iter().filter(|rival| !rival.one.is_empty());
    let bare = median(bare);
    let mut lines: Vec<Line> = rivals.flat_map(|rival| compared(&ours, &rival, bare)).collect();
    lines.push(Line {
        what: "1 client: appends of one event".into(),
        ours: median(ours.one),
        yardstick: bare,
        unit: "events/s, against a server that only syncs",
        aim: "near 1",
    });
    eprintln!("events: followers …");
    lines.extend(follow::run(args).await?);
    Ok(lines)
}

fn compared(ours: &Measured, rival: &Measured, bare: f64) -> [Line; 4] {
    let line = |what: String, of: fn(&Measured) -> &Vec<f64>, aim| Line {
        what,
        ours: median(of(ours).clone()),
        yardstick: median(of(rival).clone()),
        unit: rival.unit,
        aim,
    };
    [
        line("1 client: appends of one event".into(), |store| &store.one, "≥ 1.5"),
        Line {
            ours: bare,
            ..line("1 client: a server that only syncs, not Handfast".into(), |it| &it.one, "none")
        },
        line(format!("{CLIENTS} clients: appends of one event"), |store| &store.many, "≥ 1.5"),
        line(format!("reading {READ} events in order"), |store| &store.read, "≥ 1"),
    ]
}

/// Measures appends of one event, with many clients and with one.
async fn appends<S: Store>(store: &S, args: &Args, measured: &mut Measured) -> Result<()> {
    measured.unit = S::UNIT;
    let mut writers = writers(store).await?;
    append(&mut writers, WARM_UP_SECONDS).await?;
    measured.many.push(append(&mut writers, args.seconds).await?);
    measured.one.push(append(&mut writers[..1], args.seconds).await?);
    verify_writers(store, &writers).await
}

async fn writers<S: Store>(store: &S) -> Result<Vec<Writer<S::Client>>> {
    let mut writers = Vec::new();
    for client in 0..CLIENTS {
        // Message DB writes one event at a time to all streams whose names begin alike.
        let stream = format!("order{client}-{client}");
        writers.push(Writer { client: store.connect().await?, stream, appended: 0 });
    }
    Ok(writers)
}

/// Checks that the store has what the writers have appended.
async fn verify_writers<S: Store>(store: &S, writers: &[Writer<S::Client>]) -> Result<()> {
    let expected = writers.iter().map(|writer| (writer.stream.clone(), writer.appended)).collect();
    verify(&mut store.connect().await?, expected).await
}

/// A client that appends to a stream of its own.
struct Writer<C> {
    client: C,
    stream: String,
    appended: u64,
}

/// Appends events, one at a time from each writer, for so long; returns their rate.
async fn append<C: Client>(writers: &mut [Writer<C>], seconds: f64) -> Result<f64> {
    let begun = Instant::now();
    let until = begun + Duration::from_secs_f64(seconds);
    let each = writers.iter_mut().map(|writer| async move {
        let first = writer.appended;
        while Instant::now() < until {
            let number = writer.appended;
            writer.client.append(&writer.stream, number..number + 1).await?;
            writer.appended += 1;
        }
        Result::Ok(writer.appended - first)
    });
    let appended: u64 = try_join_all(each).await?.iter().sum();
    Ok(appended as f64 / begun.elapsed().as_secs_f64())
}

/// Fills an empty store, and measures how fast a client reads all events, once for each round.
async fn reads<S: Store>(store: &S, args: &Args, measured: &mut Measured) -> Result<()> {
    let mut client = store.connect().await?;
    for first in (0..READ).step_by(PAGE as usize) {
        client.append("order-1", first..first + PAGE).await?;
    }
    for _ in 0..args.rounds {
        let begun = Instant::now();
        verify(&mut client, HashMap::from([("order-1".into(), READ)])).await?;
        measured.read.push(READ as f64 / begun.elapsed().as_secs_f64());
    }
    Ok(())
}

/// Reads all events, and checks that each stream has so many, in order.
async fn verify(client: &mut impl Client, expected: HashMap<String, u64>) -> Result<()> {
    let mut found: HashMap<String, u64> = HashMap::new();
    let visit = |stream: &str, data: &str| {
        // PostgreSQL stores the fields in another order, and with spaces.
        let number = data.split_once("\"number\":").map(|(_, rest)| rest.trim_start());
        let number = number.and_then(|rest| rest.split([',', '}']).next()?.parse().ok());
        let next = match found.get_mut(stream) {
            Some(next) => next,
            None => found.entry(stream.into()).or_default(),
        };
        if number != Some(*next) {
            return Err(format!("{stream}: event {number:?} is in the place of {next}").into());
        }
        *next += 1;
        Ok(())
    };
    client.read(visit).await?;
    // A stream without events is not found.
    let expected: HashMap<_, _> = expected.into_iter().filter(|(_, events)| *events > 0).collect();
    match found == expected {
        true => Ok(()),
        false => Err(format!("{expected:?} were appended, and {found:?} are there").into()),
    }
}
