//! Finds a promoted server while the former primary still answers.
//!
//! A writer moves on because its commit hangs. A poll only reads, so it would stay for ever, and
//! see an owner that is silent and can never be replaced.

use std::{
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use tokio_postgres::Row;

use super::watch::Acknowledged;
use crate::{
    args::{Arg, arg},
    database::Database,
    link::{Link, Wait},
    primary::{Primary, ServerId},
};

/// How long the owner is silent before a search, and the time between two.
const SEARCH_EVERY: Duration = Duration::from_secs(1);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// No row unless the server has this store, with all that is known to be acknowledged.
const CANDIDATE: &str = "SELECT date_part('epoch', pg_postmaster_start_time()) AS server, \
        NOT {s}.is_stalled($5), left(pg_walfile_name(pg_current_wal_lsn()), 8) \
    FROM {s}.meta WHERE id = $1 AND state = 'live' AND NOT {s}.lacks($1, $2, $3, $4)";

/// The id of the newest epoch, and the last heartbeat.
type OwnerProgress = (Option<i64>, Option<i64>);

/// A server that accepts writes.
struct Candidate {
    server: ServerId,
    /// Whether it can acknowledge commits, and then its timeline, which each promotion raises.
    rank: (bool, String),
}

impl Candidate {
    fn of(rows: &[Row]) -> Option<Self> {
        let row = rows.first()?;
        Some(Self { server: ServerId::of(row), rank: (row.get(1), row.get(2)) })
    }
}

/// Searches for a better server whenever the polled one shows no progress of the owner.
#[derive(Default)]
pub(super) struct PromotionSearch {
    /// What the last poll saw, and when that was new or the last search began.
    last: Option<(OwnerProgress, Instant)>,
    running: Option<JoinHandle<()>>,
}

impl PromotionSearch {
    /// Notes a poll. Returns whether to [start](Self::start) a search.
    pub(super) fn is_due(&mut self, progress: OwnerProgress) -> bool {
        match self.last {
            Some((last, since)) if last == progress => {
                since.elapsed() >= SEARCH_EVERY
                    && self.running.as_ref().is_none_or(JoinHandle::is_finished)
            }
            _ => {
                self.last = Some((progress, Instant::now()));
                false
            }
        }
    }

    /// Compares the server of `polled` with those of all hosts. That runs on another thread, so
    /// that a host which does not answer delays no take-over.
    pub(super) fn start(
        &mut self,
        database: &Database,
        polled: &mut Link,
        store: i64,
        Acknowledged { epoch, epoch_id, beat }: Acknowledged,
    ) {
        self.last = self.last.map(|(progress, _)| (progress, Instant::now()));
        let (numbers, wait) = ([store, epoch, epoch_id, beat], Wait::up_to(ANSWER_WITHIN));
        let unreplicated = database.settings().accept_unreplicated;
        let rows = polled.query(CANDIDATE, &arguments(&numbers, &unreplicated), wait);
        // The next poll reports an outage.
        let Some(present) = rows.ok().and_then(|rows| Candidate::of(&rows)) else { return };
        let database = database.clone();
        let search = move || search(&database, &present, &arguments(&numbers, &unreplicated));
        self.running = thread::Builder::new().name("store-search".into()).spawn(search).ok();
    }
}

fn arguments<'a>(numbers: &'a [i64; 4], unreplicated: &'a bool) -> Vec<Arg<'a>> {
    numbers.iter().map(arg).chain([arg(unreplicated)]).collect()
}

/// Also asks the polled host again, since its address may lead to another server by now.
fn search(database: &Database, present: &Candidate, args: &[Arg<'_>]) {
    let link = database.link();
    let better = (0..database.host_count()).filter_map(|host| {
        let found = Candidate::of(&link.query_at(host, CANDIDATE, args, ANSWER_WITHIN).ok()?)?;
        (found.server != present.server && found.rank > present.rank).then_some((host, found))
    });
    if let Some((host, found)) = better.max_by(|(_, a), (_, b)| a.rank.cmp(&b.rank)) {
        tracing::warn!(host = database.host_name(host), "another server is the store's primary");
        database.change_primary(Primary { host, server: found.server });
    }
}
