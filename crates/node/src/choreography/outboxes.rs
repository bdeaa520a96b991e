//! Drains the outbox table of each resource that has `outbox = true`. The owner does that for the
//! whole cluster, with one task and one connection for each table.
//!
//! A row is deleted only after its request is in the log, and storing a request again changes
//! nothing. So each committed row takes effect once, whenever the node or the database stops.

mod ahead;
mod copies;
mod drain;
mod pages;
mod reader;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use handfast_core::id::Cluster;
use handfast_node_base::{
    config::{Config, Resource},
    platform::{context::Context, scope::Scope},
};
use handfast_node_coordinator::{Coordinator, finding};
use handfast_participants::{
    Settings, Start,
    outbox::{OutboxTable, RowLimits},
};
use handfast_wire::{
    self as wire,
    outbox::{OutboxStatus, REQUEST_BYTES_MAX},
};
use parking_lot::Mutex;
use tokio::task::AbortHandle;

use crate::sagas::Definitions;

/// Each test starts a cluster of its own, but the application's database usually outlives the test.
const OWNER_FOR_TESTS: &str = "test-nodes";

/// The outbox tables of a node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Outboxes {
    tables: Arc<[Arc<Outbox>]>,
    tasks: Arc<[AbortHandle]>,
    /// The other databases that could have a table.
    unread: Arc<[Settings]>,
    limits: RowLimits,
    erasing: Arc<tokio::sync::Mutex<()>>,
}

/// One table, and what its task knows of it.
struct Outbox {
    settings: Settings,
    limits: RowLimits,
    /// That of the resource's `outbox_token`.
    scope: Option<Scope>,
    /// Whether it has no `outbox_token`, so that its rows could do what other tokens may not.
    ignores_scopes: bool,
    /// The resources of all tables.
    resources: Arc<[String]>,
    /// For each table, up to which time its signals and cancellations have reached their runs.
    read_to_ms: Arc<[AtomicU64]>,
    /// Its place among those.
    index: usize,
    coordinator: Coordinator,
    sagas: Definitions,
    state: Mutex<OutboxState>,
}

#[derive(Default)]
struct OutboxState {
    /// The oldest of the rows that the node is going to take.
    waiting: Option<RowAge>,
    /// Why those cannot be taken now.
    trouble: Option<String>,
    /// Whether that trouble does not pass by itself.
    is_misconfigured: bool,
    /// The oldest of the rows that are set aside, and why they are.
    set_aside: Option<(RowAge, String)>,
    /// Why it keeps no copies of the rows that it takes.
    without_copies: Option<String>,
    /// Whether the log has, or keeps, every row of the copies.
    are_copies_compared: bool,
    /// When copying began, or last went on after a gap, as far as that is known.
    copies_since_ms: u64,
}

/// The age of a row at some moment. It grows while the table cannot be read.
#[derive(Clone, Copy)]
struct RowAge {
    ms: u64,
    at: Instant,
}

impl RowAge {
    fn new(ms: u64) -> Self {
        Self { ms, at: Instant::now() }
    }

    fn now_ms(self) -> u64 {
        self.ms.saturating_add(self.at.elapsed().as_millis().try_into().unwrap_or(u64::MAX))
    }
}

impl Outboxes {
    /// Starts the tasks. They wait until the node may act.
    pub(crate) fn open(
        context: &Context,
        config: &Config,
        coordinator: &Coordinator,
        sagas: &Definitions,
    ) -> Self {
        // The log may have forgotten the gid of an older row that has taken effect already. The
        // margin is for the time from a read to the lookup of that gid.
        let age_ms_max = config.retention_ms / 10 * 9;
        let owner = match config.test_clock {
            true => Cluster::new(OWNER_FOR_TESTS).expect("a valid name"),
            false => coordinator.cluster().clone(),
        };
        let all = config.resources.iter().zip(config.resources(&owner, Start::default()));
        let (drained, others): (Vec<_>, Vec<_>) = all.partition(|(resource, _)| resource.outbox);
        let limits = RowLimits { bytes_max: REQUEST_BYTES_MAX, age_ms_max };
        let read_to_ms: Arc<[_]> = drained.iter().map(|_| AtomicU64::new(0)).collect();
        let resources: Arc<[_]> = drained.iter().map(|(it, _)| it.name.clone()).collect();
        let open = |(index, (resource, settings)): (_, (&Resource, _))| {
            let scope_of = |token| config.scopes.get(token).cloned().unwrap_or_default();
            Arc::new(Outbox {
                settings,
                limits,
                scope: resource.outbox_token.as_ref().map(scope_of),
                ignores_scopes: !config.scopes.is_empty() && resource.outbox_token.is_none(),
                resources: Arc::clone(&resources),
                read_to_ms: Arc::clone(&read_to_ms),
                index,
                coordinator: coordinator.clone(),
                sagas: sagas.clone(),
                state: Mutex::default(),
            })
        };
        let tables: Arc<[_]> = drained.into_iter().enumerate().map(open).collect();
        let tasks = tables.iter().map(|it| context.tasks.spawn(Arc::clone(it).drain())).collect();
        let is_sql = |it: &Settings| {
            ["postgres", "mysql", "mariadb"].iter().any(|kind| it.url.starts_with(kind))
        };
        let unread = others.into_iter().map(|(_, settings)| settings).filter(is_sql).collect();
        Self { tables, tasks, unread, limits, erasing: Arc::default() }
    }

    /// Takes no more rows. Those that are not deleted are read again at the next start.
    pub(crate) fn stop(&self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }

    pub(crate) fn statuses(&self) -> Vec<OutboxStatus> {
        self.tables.iter().map(|outbox| outbox.status()).collect()
    }

    /// The tables in which rows stay until somebody acts.
    pub(crate) fn blocked(&self) -> impl Iterator<Item = OutboxStatus> {
        let is_blocked = |outbox: &&Arc<Outbox>| {
            let state = outbox.state.lock();
            state.is_misconfigured || state.set_aside.is_some()
        };
        self.tables.iter().filter(is_blocked).map(|outbox| outbox.status())
    }

    /// Checks the table of a resource; `None` if it has none.
    pub(crate) async fn check(&self, resource: &str) -> Option<wire::Finding> {
        if let Some(settings) = self.unread.iter().find(|it| it.name == resource) {
            return OutboxTable::check_unread(settings, self.limits).await.map(finding);
        }
        let outbox = self.tables.iter().find(|outbox| outbox.settings.name == resource)?;
        Some(finding(OutboxTable::check(&outbox.settings, outbox.limits).await))
    }
}

impl Outbox {
    fn status(&self) -> OutboxStatus {
        let state = self.state.lock();
        let (aside, why_aside) = state.set_aside.clone().unzip();
        let mut status = OutboxStatus::default();
        status.resource.clone_from(&self.settings.name);
        status.oldest_row_age_ms = state.waiting.into_iter().chain(aside).map(RowAge::now_ms).max();
        status.trouble = state.trouble.clone().or(why_aside);
        status.without_copies.clone_from(&state.without_copies);
        status
    }

    /// Notes that the signals and cancellations which the table had at this time have reached their
    /// runs.
    fn note_read(&self, to_ms: u64) {
        self.read_to_ms[self.index].fetch_max(to_ms, Ordering::AcqRel);
        let of_all = self.read_to_ms.iter().map(|ms| ms.load(Ordering::Acquire)).min();
        self.coordinator.note_outboxes_read(of_all.unwrap_or(to_ms));
    }

    /// Notes why rows cannot be taken, and logs when that begins and ends.
    fn set_trouble(&self, trouble: Option<String>) {
        let resource = &self.settings.name;
        let before = std::mem::replace(&mut self.state.lock().trouble, trouble.clone());
        match (before, trouble) {
            (None, Some(why)) => tracing::warn!(resource, why, "rows stay in the outbox table"),
            (Some(_), None) => tracing::info!(resource, "the outbox table is drained again"),
            _ => {}
        }
    }
}
