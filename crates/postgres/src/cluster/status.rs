//! The nodes of a cluster, and the health of its store. An ordinary role may read all of it.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::id::Cluster;
use handfast_log::LogError;
use tokio_postgres::Row;

use super::holders::{self, Holders};
use crate::{
    database::{ANSWER_WITHIN, Database},
    link::Wait,
    schema::{FORMAT, SPREAD},
};

/// A node that has not renewed its row for so long is shown as dead.
const DEAD_AFTER: Duration = Duration::from_secs(5);

/// A node, as the others see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its name, which no other node of the cluster has.
    pub name: String,
    /// The URL at which other nodes reach it.
    pub address: String,
    /// The version of its program.
    pub version: String,
}

/// The result of [`Store::status`](super::Store::status).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The cluster's name.
    pub cluster: String,
    /// The newest epoch; 0 if there is none.
    pub epoch: u32,
    /// As [`Observation::owner`](super::Observation::owner).
    pub owner: Option<Member>,
    /// The store's format.
    pub format: u32,
    /// The newest format that all living nodes read.
    pub format_readable: u32,
    /// The nodes, by name. A dead one is listed for ten minutes.
    pub nodes: Vec<NodeStatus>,
    /// The shares, if the store is spread.
    pub holders: Option<Arc<Holders>>,
    /// The server.
    pub health: Health,
}

/// A node in a [`Status`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// Who it is.
    pub member: Member,
    /// What it does.
    pub role: NodeRole,
    /// The newest format that it reads.
    pub format_max: u32,
    /// The time since it renewed its row, by the store's clock. It does so every second.
    pub silent_for: Duration,
}

/// What a node does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRole {
    /// It owns the store.
    Owner,
    /// It is ready to take over.
    Standby,
    /// It has not been heard of for some seconds, and has not said that it leaves.
    Dead,
}

/// The store's primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// Its address and port as it knows them, also behind a pooler.
    pub primary: String,
    /// Its version of PostgreSQL.
    pub version: String,
    /// Its setting of that name.
    pub synchronous_standby_names: String,
    /// How many of its standbys are synchronous. `None` if only `pg_monitor` could tell.
    pub synchronous_standbys: Option<u32>,
    /// How many standbys and other clients receive its WAL.
    pub standbys: u32,
    /// Whether it refuses writes.
    pub is_read_only: bool,
    /// Whether its disk has no room for a heartbeat.
    pub is_full: bool,
    /// How long it took to tell this.
    pub latency: Duration,
}

impl Member {
    /// From a row with the columns `address` and `version`.
    pub(super) fn of(row: &Row, name: &str) -> Self {
        let text = |column| String::from_utf8_lossy(row.get(column)).into_owned();
        Self { name: text(name), address: text("address"), version: text("version") }
    }

    pub(super) fn bytes(&self) -> [&[u8]; 3] {
        [&self.name, &self.address, &self.version].map(String::as_bytes)
    }
}

const HEALTH: &str = "SELECT coalesce(host(inet_server_addr()), 'localhost') AS host, \
        current_setting('port') AS port, current_setting('server_version') AS version, \
        current_setting('synchronous_standby_names') AS names, \
        current_setting('transaction_read_only')::boolean AS is_read_only, \
        (SELECT {s}.is_full()) AS is_full, \
        count(*) AS standbys, count(sync_state) AS shown, \
        count(*) FILTER (WHERE sync_state IN ('sync', 'quorum')) AS synchronous \
    FROM pg_stat_replication";

const EPOCH: &str = "SELECT m.format::bigint, e.number, e.node, e.address, e.version, \
        NOT e.is_released AND e.address <> '' AS is_owned \
    FROM {s}.meta m LEFT JOIN (SELECT * FROM {s}.epoch ORDER BY number DESC LIMIT 1) e ON true";

const NODES: &str = "SELECT name, address, version, format_max::bigint, \
        (greatest(extract(epoch FROM now() - seen_at), 0) * 1000)::bigint AS silent_ms \
    FROM {s}.node ORDER BY name";

pub(super) fn read(database: &Database, cluster: &Cluster) -> Result<Status, LogError> {
    let wait = Wait::up_to(ANSWER_WITHIN);
    let read = database.pooled(|link| {
        let (epoch, nodes) = (link.query(EPOCH, &[], wait)?, link.query(NODES, &[], wait)?);
        // Last, so that the time of connecting does not count.
        let began = Instant::now();
        let rows = link.query(HEALTH, &[], wait)?;
        Ok((epoch, nodes, health(rows.first().expect("it counts"), began.elapsed())))
    });
    let (epoch, nodes, health) = read.map_err(|trouble| database.error(trouble))?;
    let owned = epoch.first().filter(|row| row.get::<_, Option<bool>>("is_owned") == Some(true));
    let owner = owned.map(|row| Member::of(row, "node"));
    let nodes: Vec<_> = nodes.iter().map(|row| node(row, owner.as_ref())).collect();
    let [format, epoch] =
        ["format", "number"].map(|it| epoch.first().map_or(0, |row| small(row, it)));
    let living = nodes.iter().filter(|node| node.role != NodeRole::Dead);
    let format_readable = living.map(|node| node.format_max).min().unwrap_or(format);
    let cluster = cluster.to_string();
    let map = (format == SPREAD).then(|| database.query(holders::MAP, &[])).transpose()?;
    let holders = map.map(|rows| Arc::new(holders::holders(&rows)));
    Ok(Status { cluster, epoch, owner, format, format_readable, nodes, holders, health })
}

fn node(row: &Row, owner: Option<&Member>) -> NodeStatus {
    let member = Member::of(row, "name");
    let silent_for = Duration::from_millis(row.get::<_, i64>("silent_ms").unsigned_abs());
    let role = match owner {
        _ if silent_for >= DEAD_AFTER => NodeRole::Dead,
        Some(owner) if *owner == member => NodeRole::Owner,
        _ => NodeRole::Standby,
    };
    // A higher number tells of the migration, and is no format that a store can be changed to.
    let format_max = small(row, "format_max").min(FORMAT);
    NodeStatus { member, role, format_max, silent_for }
}

fn health(row: &Row, latency: Duration) -> Health {
    let (host, port): (&str, &str) = (row.get("host"), row.get("port"));
    let (names, standbys): (String, _) = (row.get("names"), small(row, "standbys"));
    let is_known = names.is_empty() || small(row, "shown") == standbys;
    Health {
        primary: if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        },
        version: row.get("version"),
        synchronous_standby_names: names,
        synchronous_standbys: is_known.then(|| small(row, "synchronous")),
        standbys,
        is_read_only: row.get("is_read_only"),
        is_full: row.get("is_full"),
        latency,
    }
}

/// A `bigint` that fits; 0 for `NULL`.
fn small(row: &Row, column: &str) -> u32 {
    u32::try_from(row.get::<_, Option<i64>>(column).unwrap_or(0)).unwrap_or(u32::MAX)
}
