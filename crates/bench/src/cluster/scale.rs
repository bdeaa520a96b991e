//! What a saga costs at the nodes and at the store, as nodes are added that each get the same rate.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use tokio_postgres::Client;

use super::{WITHIN, connect, idle::cpu_seconds, nodes::Nodes, store::Store};
use crate::{
    Args, Line, Result, median,
    node::Process,
    saga::{Connection, Gid, HANDFAST, Service},
};

const NODES: [usize; 4] = [1, 2, 4, 8];
/// The index in [`NODES`] of the yardstick: the fewest nodes that forward requests.
const TWO: usize = 1;
const CLIENTS_OF_NODE: usize = 32;
const WARM_UP: Duration = Duration::from_secs(3);
/// Linux counts processor time in hundredths of a second, which is too coarse for a short round.
const SECONDS_MIN: f64 = 10.0;
/// A round fails that takes so much longer than its rate allows.
const SLOWER_MAX: f64 = 1.1;

const AIM: &str = "≤ 1.1; floor 1.5";
/// What is counted, its unit, and the aim for 8 nodes.
const COSTS: [(&str, &str, &str); 5] = [
    ("all nodes", "µs of a core for a saga, against 2 nodes", AIM),
    ("primary of the store", "µs of a core for a saga, against 2 nodes", AIM),
    ("standby of the store", "µs of a core for a saga, against 2 nodes", AIM),
    ("WAL", "bytes for a saga, against 2 nodes", "none"),
    ("tables and indexes", "bytes for a saga, against 2 nodes", "none"),
];

/// Measures each number of nodes in turn, each round over an empty database.
pub async fn run(args: &Args, store: &Store) -> Result<Vec<Line>> {
    let mut rounds = NODES.map(|_| Vec::new());
    for _ in 0..args.rounds {
        for (count, rounds) in NODES.into_iter().zip(&mut rounds) {
            let round = round(args, store, count).await;
            rounds.push(round.map_err(|error| format!("{count} nodes: {error}"))?);
        }
    }
    let mut lines = Vec::new();
    for (cost, (what, unit, aim)) in COSTS.into_iter().enumerate() {
        let figures = rounds.each_ref().map(|of| median(of.iter().map(|it| it[cost]).collect()));
        lines.extend(NODES.into_iter().zip(figures).map(|(count, ours)| Line {
            what: format!("cluster: {count} × {} sagas/s: {what}", args.scale_rate),
            ours,
            yardstick: figures[TWO],
            unit,
            aim: if count == 8 { aim } else { "none" },
        }));
    }
    Ok(lines)
}

/// The costs of one saga, in the order of [`COSTS`].
async fn round(args: &Args, store: &Store, count: usize) -> Result<[f64; 5]> {
    let service = Service::start(count * CLIENTS_OF_NODE)?;
    let nodes = Nodes::start_with(args, store, &[service.resource()], count).await?;
    nodes.spread().await?;
    let (client, rate) = (connect(&nodes.store).await?, args.scale_rate);
    let warming = load(&nodes, service.port, rate, WARM_UP).await?;
    let length = Duration::from_secs_f64(args.seconds.max(SECONDS_MIN));
    let (before, began) = (used(&nodes, store, &client).await?, Instant::now());
    let sagas = load(&nodes, service.port, rate, length).await?;
    if began.elapsed() > length.mul_f64(SLOWER_MAX) {
        return Err("this machine does not keep the rate; lower --scale-rate".into());
    }
    let after = used(&nodes, store, &client).await?;
    service.verify(warming + sagas).await?;
    Ok(std::array::from_fn(|cost| (after[cost] - before[cost]) / sagas as f64))
}

/// What has been used so far, in the order of [`COSTS`].
async fn used(nodes: &Nodes, store: &Store, client: &Client) -> Result<[f64; 5]> {
    let sql = "SELECT pg_backend_pid(), (pg_current_wal_insert_lsn() - '0/0')::float8,
                   pg_database_size(current_database())::float8";
    let row = client.query_one(sql, &[]).await?;
    let (own, ids) = (row.get::<_, i32>(0).unsigned_abs(), store.ids());
    let of_nodes = nodes.all.iter().map(Process::cpu_seconds).sum::<Result<f64>>()?;
    let (primary, standby) = (cpu_seconds(&ids[..1], own)?, cpu_seconds(&ids[1..], own)?);
    Ok([of_nodes * 1e6, primary * 1e6, standby * 1e6, row.get(1), row.get(2)])
}

/// Sends each node `rate` sagas a second, evenly in time and without regard to who holds their
/// gids. Returns their number.
async fn load(nodes: &Nodes, service: u16, rate: u32, length: Duration) -> Result<u64> {
    let count = nodes.all.len();
    let (clients, gap) = (count * CLIENTS_OF_NODE, Duration::from_secs(1) / rate / count as u32);
    let (sagas, began) = (length.div_duration_f64(gap) as u32, tokio::time::Instant::now());
    let client = |client: usize| async move {
        let mut connection = Connection::open(nodes.all[client % count].port).await?;
        for turn in (client as u32..sagas).step_by(clients) {
            tokio::time::sleep_until(began + gap * turn).await;
            HANDFAST.send(&mut connection, Gid::next(client), service).await?;
        }
        Result::Ok(())
    };
    let all = tokio::time::timeout(length + WITHIN, try_join_all((0..clients).map(client))).await;
    all.map_err(|_| "a saga never ended")??;
    Ok(sagas.into())
}
