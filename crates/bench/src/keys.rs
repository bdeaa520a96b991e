//! Idempotency keys: the proxy before a service, compared with the same proxy without keys, and
//! with a service that keeps its keys in a table of PostgreSQL.
//!
//! Every request has a key of its own. After each round, each request that was answered must have
//! reached the service once, and no other.
//!
//! Keys rise, as UUIDs of version 7 do, but for one measurement with random keys.

mod service;

use std::{
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::future::try_join_all;
use handfast_log::watermark::Watermark;
use http_body_util::Full;
use hyper::Request;
use tempfile::TempDir;

pub use self::service::Orders;
use self::service::Table;
use crate::{Args, Line, Result, median, node, node::Process, saga::Connection};

const CLIENTS: usize = 64;
const WARM_UP_SECONDS: f64 = 0.5;
/// The requests that are repeated. Few, so that all are done before the measurement.
const REPEATED: u64 = 64;

/// The numbers of the requests, which are also their keys.
static NEXT: AtomicU64 = AtomicU64::new(0);

/// How keys follow each other.
#[derive(Clone, Copy)]
enum Order {
    Rising,
    /// Each key changes another page of an index.
    Random,
}

/// Runs all measurements.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let url = args.postgres.first().ok_or("a PostgreSQL server is needed")?;
    let [mut bare, mut keyed, mut random, mut by_hand, mut replayed] = [const { Vec::new() }; 5];
    for round in 1..=args.rounds {
        eprintln!("keys: round {round} …");
        let orders = Orders::start(None)?;
        let proxy = Proxy::start(args, &orders, &["--without-keys"]).await?;
        bare.push(measured(&orders, proxy.process.port, args.seconds, Order::Rising).await?);
        drop(proxy);
        let proxy = Proxy::start(args, &orders, &[]).await?;
        keyed.push(measured(&orders, proxy.process.port, args.seconds, Order::Rising).await?);
        replayed.push(replays(&orders, proxy.process.port, proxy.dir.path(), args.seconds).await?);
        drop(proxy);
        let proxy = Proxy::start(args, &orders, &[]).await?;
        random.push(measured(&orders, proxy.process.port, args.seconds, Order::Random).await?);
        drop(proxy);
        let orders = Orders::start(Some(Table::create(url, CLIENTS).await?))?;
        by_hand.push(measured(&orders, orders.port, args.seconds, Order::Rising).await?);
    }
    let keyed = median(keyed);
    let line = |what: &str, ours, yardstick, unit, aim| Line {
        what: format!("{CLIENTS} clients: {what}"),
        ours,
        yardstick,
        unit,
        aim,
    };
    let (without, table) =
        ("requests/s, against the proxy without keys", "requests/s, against a table by hand");
    Ok(vec![
        line("requests with new keys", keyed, median(bare.clone()), without, "≥ 0.5"),
        line("requests with new keys", keyed, median(by_hand), table, "≥ 3"),
        line("random keys", median(random), keyed, "requests/s, against rising keys", "none"),
        line("repeated requests", median(replayed), median(bare), without, "≥ 1"),
    ])
}

/// A running proxy. Its files go with it, so that the system does not write them out during the
/// next measurement.
struct Proxy {
    process: Process,
    dir: TempDir,
}

impl Proxy {
    async fn start(args: &Args, orders: &Orders, more: &[&str]) -> Result<Self> {
        let dir = node::directory()?;
        let mut flags = flags(orders);
        flags.extend(more.iter().map(|flag| (*flag).into()));
        Ok(Self { process: Process::start(&args.binary, "proxy", dir.path(), &flags).await?, dir })
    }
}

/// The flags of a proxy before the service.
pub fn flags(orders: &Orders) -> Vec<String> {
    let upstream = format!("http://127.0.0.1:{}", orders.port);
    ["--upstream", &upstream, "--caller", "authorization", "--admin", "127.0.0.1:0"]
        .map(Into::into)
        .into()
}

/// Sends new requests for so long; returns their rate.
async fn measured(orders: &Orders, port: u16, seconds: f64, order: Order) -> Result<f64> {
    let new = |_| match (NEXT.fetch_add(1, Ordering::Relaxed), order) {
        (number, Order::Rising) => number,
        // An odd factor gives each number another one.
        (number, Order::Random) => number.wrapping_mul(0x9e37_79b9_7f4a_7c15),
    };
    send(port, WARM_UP_SECONDS, new).await?;
    orders.take_done();
    let (rate, sent) = send(port, seconds, new).await?;
    match orders.take_done() {
        done if done == sent => Ok(rate),
        done => Err(format!("{sent} requests were answered, and {done} were done").into()),
    }
}

/// Repeats a few requests for so long; returns the rate. None may reach the service or the disk.
async fn replays(orders: &Orders, port: u16, dir: &Path, seconds: f64) -> Result<f64> {
    let first = NEXT.fetch_add(REPEATED, Ordering::Relaxed);
    let again = |turn: u64| first + turn % REPEATED;
    send(port, WARM_UP_SECONDS, again).await?;
    orders.take_done();
    // It rises with every sync of the log. Bytes written would count a late checkpoint, too.
    let synced = || Result::Ok(Watermark::read(&dir.join("keys"))?.ok_or("no log")?.position);
    let before = synced()?;
    let (rate, sent) = send(port, seconds, again).await?;
    let written = synced()? - before;
    match orders.take_done() {
        0 if written == 0 => Ok(rate),
        done => Err(format!("{sent} requests: {done} were done, {written} records written").into()),
    }
}

/// Sends requests over [`CLIENTS`] connections for so long; returns their rate and their number.
async fn send(port: u16, seconds: f64, number: impl Fn(u64) -> u64) -> Result<(f64, u64)> {
    let (number, turns) = (&number, &AtomicU64::new(0));
    let begun = Instant::now();
    let until = begun + Duration::from_secs_f64(seconds);
    let each = (0..CLIENTS).map(|_| async move {
        let mut connection = Connection::open(port).await?;
        while Instant::now() < until {
            order(&mut connection, number(turns.fetch_add(1, Ordering::Relaxed))).await?;
        }
        Result::Ok(())
    });
    try_join_all(each).await?;
    let sent = turns.load(Ordering::Relaxed);
    Ok((sent as f64 / begun.elapsed().as_secs_f64(), sent))
}

/// Sends the request with this number, and checks its answer.
pub async fn order(connection: &mut Connection, number: u64) -> Result<()> {
    match connection.send(request(number)?).await? {
        answer if answer == service::answer(number) => Ok(()),
        answer => Err(format!("request {number} got another answer: {answer:?}").into()),
    }
}

fn request(number: u64) -> Result<Request<Full<Bytes>>> {
    let body = format!(r#"{{"order":{number},"item":"a chair","amount":2}}"#);
    let post = Request::post("/orders").header("host", "localhost");
    let post = post.header("content-type", "application/json");
    let post = post.header("authorization", "Bearer 5f0c2c7e");
    let post = post.header("idempotency-key", format!("\"{number:032x}\""));
    Ok(post.body(Full::new(body.into()))?)
}
