//! Sagas at a fixed rate, and what they cost at the nodes and at the store.

use std::time::Duration;

use futures_util::future::try_join_all;
use tokio_postgres::Client;

use super::{WITHIN, idle::cpu_seconds, nodes::Nodes, store::Store};
use crate::{
    Result,
    node::Process,
    saga::{Ask, Connection, Gid},
};

pub const CLIENTS_OF_NODE: usize = 32;
/// A measurement fails that takes so much longer than its rate allows.
pub const SLOWER_MAX: f64 = 1.1;

/// What is counted: three times microseconds of a core, and twice bytes.
pub const COSTS: [&str; 5] =
    ["all nodes", "primary of the store", "standby of the store", "WAL", "tables and indexes"];

/// A figure for each of [`COSTS`].
pub type Costs = [f64; 5];

/// What has been used so far.
pub async fn used(nodes: &Nodes, store: &Store, client: &Client) -> Result<Costs> {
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
pub async fn load(
    nodes: &Nodes,
    ask: Ask,
    service: u16,
    rate: u32,
    length: Duration,
) -> Result<u64> {
    let count = nodes.all.len();
    let (clients, gap) = (count * CLIENTS_OF_NODE, Duration::from_secs(1) / rate / count as u32);
    let (sagas, began) = (length.div_duration_f64(gap) as u32, tokio::time::Instant::now());
    let client = |client: usize| async move {
        let mut connection = Connection::open(nodes.all[client % count].port).await?;
        for turn in (client as u32..sagas).step_by(clients) {
            tokio::time::sleep_until(began + gap * turn).await;
            ask.send(&mut connection, Gid::next(client), service).await?;
        }
        Result::Ok(())
    };
    let all = tokio::time::timeout(length + WITHIN, try_join_all((0..clients).map(client))).await;
    all.map_err(|_| "a saga never ended")??;
    Ok(sagas.into())
}
