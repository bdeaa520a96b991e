//! The queries that an empty table gets, counted by a relay between the node and its database.
//!
//! A node also queries a resource for other reasons, so those of a node without `outbox` are
//! subtracted.

use std::{
    net::Ipv4Addr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use super::{
    database::{Database, start_shop},
    line,
};
use crate::{Args, Line, Result};

/// The node has slowed its reads down by then.
const SLOWED_WITHIN: Duration = Duration::from_secs(5);
/// Two of the node's looks at the whole table.
const WATCHED: Duration = Duration::from_secs(10);
const QUERIES_PER_SECOND_MAX: f64 = 5.0;

pub async fn count_queries(args: &Args) -> Result<Line> {
    let (with_outbox, without) = tokio::try_join!(watch(args, true), watch(args, false))?;
    let figures = [with_outbox - without, QUERIES_PER_SECOND_MAX];
    Ok(line(args, "an idle table", figures, "queries/s, against the limit", "1 at most"))
}

/// Returns the round trips a second.
async fn watch(args: &Args, drains: bool) -> Result<f64> {
    let mut database = Database::create(args, &format!("idle_{drains}")).await?;
    let (_, after_user) = database.url.rsplit_once('@').ok_or("the address has no user")?;
    let (server, _) = after_user.split_once('/').ok_or("the address has no database")?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let url = database.url.replace(server, &listener.local_addr()?.to_string());
    let round_trips = Arc::new(AtomicU64::new(0));
    let relay = tokio::spawn(accept(listener, server.to_owned(), Arc::clone(&round_trips)));
    let shop = start_shop(args, &url, drains).await?;
    if drains {
        // A node that does not read the table at all must not pass.
        database.fill(1).await?;
        shop.finish(1).await?;
    }
    tokio::time::sleep(SLOWED_WITHIN).await;
    let before = round_trips.load(Relaxed);
    tokio::time::sleep(WATCHED).await;
    let rate = (round_trips.load(Relaxed) - before) as f64 / WATCHED.as_secs_f64();
    eprintln!("outbox: an idle node with `outbox = {drains}`: {rate:.1} queries a second");
    drop(shop);
    relay.abort();
    database.remove().await?;
    Ok(rate)
}

async fn accept(listener: TcpListener, server: String, round_trips: Arc<AtomicU64>) -> Result<()> {
    loop {
        let (node, _) = listener.accept().await?;
        tokio::spawn(relay(node, TcpStream::connect(&server).await?, Arc::clone(&round_trips)));
    }
}

/// Counts each first response after a request, which needs no knowledge of the protocol.
async fn relay(
    mut node: TcpStream,
    mut server: TcpStream,
    round_trips: Arc<AtomicU64>,
) -> Result<()> {
    node.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut request, mut response) = (Vec::new(), Vec::new());
    let mut awaits_response = false;
    loop {
        let bytes = tokio::select! {
            bytes = node.read_buf(&mut request) => bytes?,
            bytes = server.read_buf(&mut response) => bytes?,
        };
        if bytes == 0 {
            return Ok(());
        }
        if awaits_response && !response.is_empty() {
            round_trips.fetch_add(1, Relaxed);
        }
        awaits_response = !request.is_empty();
        server.write_all(&request).await?;
        node.write_all(&response).await?;
        request.clear();
        response.clear();
    }
}
