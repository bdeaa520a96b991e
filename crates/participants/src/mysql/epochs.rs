//! The [claim by epoch](crate::epochs): a row of the marker table with the epoch in its name.
//!
//! The servers list the sessions of our user, but not their name locks or branches. So a session
//! takes a second name lock with each branch, made of its owner's epoch and its own number. A
//! successor can ask for that lock of each session in the list.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use handfast_core::id::{BranchId, Cluster, RunId};
use mysql_async::Row;
use tokio::time::{Instant, sleep};

use super::{
    Mysql, errors,
    marker::{Marker, batch},
    sessions::{Session, Stopped},
    xa,
};
use crate::{
    Asked, Epoch, EpochClaim, Settings, Sharing,
    epochs::{ENDED_PAUSE, ENDED_WITHIN},
};

/// Of how many owners before this one the sessions are ended, besides the one that is replaced.
const EARLIER_MAX: u32 = 8;

/// The owners' sessions at one resource.
pub(super) struct Owners {
    cluster: Cluster,
    /// The number of this owner's epoch.
    number: u32,
    /// Whether this node claims by epoch.
    has_epoch: AtomicBool,
}

impl Owners {
    pub(super) fn new(settings: &Settings) -> Self {
        let (cluster, number) = (settings.cluster.clone(), settings.start.number);
        Self { cluster, number, has_epoch: AtomicBool::new(false) }
    }

    /// One more column for the statement that takes the name lock of a branch.
    pub(super) fn lock(&self) -> String {
        match self.has_epoch.load(Relaxed) {
            true => format!(", GET_LOCK({}, 0)", self.lock_name(self.number, "CONNECTION_ID()")),
            false => String::new(),
        }
    }

    /// No branch has this name: theirs go on with numbers.
    fn lock_name(&self, epoch: u32, session: &str) -> String {
        format!("CONCAT('{}{}_by_{epoch}_', {session})", BranchId::PREFIX, self.cluster)
    }

    /// See [`crate::Participant::claim_epoch`].
    pub(super) async fn claim(
        &self,
        session: &mut Session,
        marker: &Marker,
        (ours, replaces): (Epoch, &[Epoch]),
    ) -> Result<EpochClaim, Stopped> {
        self.has_epoch.store(true, Relaxed);
        let mut kept = marker.epochs(session).await?;
        if kept != [ours]
            && ours.kept_out_by(&kept, replaces).is_empty()
            && session.takes_writes().await?
        {
            // If it is not written, the next claim tries again.
            unless_refused(marker.replace_epochs(session, ours, &kept).await)?;
            kept = marker.epochs(session).await?;
        }
        let others = ours.kept_out_by(&kept, replaces);
        if !others.is_empty() {
            return Ok(EpochClaim::Others(others));
        }
        if !marker.start.is_alone() {
            return Ok(EpochClaim::Ours);
        }
        let replaced = replaces.iter().map(|one| one.number).filter(|one| *one < ours.number);
        let earlier = (ours.number.saturating_sub(EARLIER_MAX)..ours.number).chain(replaced);
        unless_refused(self.end_sessions(session, earlier.collect()).await)?;
        Ok(EpochClaim::Ours)
    }

    /// Ends the sessions that have a branch of one of these owners, and waits until they are gone:
    /// only then can another session finish a branch that they have prepared.
    async fn end_sessions(&self, session: &mut Session, epochs: Vec<u32>) -> Result<(), Stopped> {
        let has_lock = |epoch| format!(" OR IS_USED_LOCK({}) = id", self.lock_name(epoch, "id"));
        let found = listed(session, &epochs.into_iter().map(has_lock).collect::<String>()).await?;
        for other in &found {
            xa::kill(session, *other).await?;
        }
        let killed: String = found.iter().map(|other| format!(" OR id = {other}")).collect();
        let since = Instant::now();
        while !listed(session, &killed).await?.is_empty() && since.elapsed() < ENDED_WITHIN {
            sleep(ENDED_PAUSE).await;
        }
        Ok(())
    }
}

impl Sharing for Mysql {
    fn know_epochs(&self, last: u32) {
        self.owners.has_epoch.store(true, Relaxed);
        self.marker.start.know(last);
        self.steps.starts.know(last);
        self.lists.are_shared.store(true, Relaxed);
    }

    fn read_claim(&self) -> Asked<'_, EpochClaim> {
        Box::pin(self.ask(async |session: &mut Session| {
            Ok(match self.claimer.holder(session).await? {
                Some(holder) => EpochClaim::Session(holder),
                None => EpochClaim::of(self.marker.epochs(session).await?),
            })
        }))
    }

    fn limit_connections(&self, most: usize) {
        self.sessions.limit(most);
    }

    fn let_go(&self, has_left: &dyn Fn(RunId) -> bool) {
        self.branches.let_go(has_left);
    }

    fn end_sessions(&self, epochs: Vec<u32>, _: Vec<BranchId>) -> Asked<'_, ()> {
        if epochs.is_empty() {
            return Box::pin(async { Ok(()) });
        }
        Box::pin(self.ask(async move |session: &mut Session| {
            unless_refused(self.owners.end_sessions(session, epochs).await)
        }))
    }
}

impl Marker {
    /// The epochs that the database keeps. There are several after a late write.
    pub(super) async fn epochs(&self, session: &mut Session) -> Result<Vec<Epoch>, Stopped> {
        let which = format!("branch LIKE 'epoch|_{}|_%' ESCAPE '|'", self.cluster);
        let names = self.select(session, &which).await?.unwrap_or_default();
        let prefix = format!("epoch_{}_", self.cluster);
        Ok(names.iter().filter_map(|name| Epoch::parse(name.strip_prefix(&prefix)?)).collect())
    }

    async fn replace_epochs(
        &self,
        session: &mut Session,
        ours: Epoch,
        kept: &[Epoch],
    ) -> Result<(), Stopped> {
        let (table, cluster) = (&self.name, &self.cluster);
        let mut text =
            format!("INSERT IGNORE INTO {table} (branch) VALUES ('epoch_{cluster}_{ours}')");
        for old in kept.iter().filter(|old| **old != ours) {
            text += &format!("; DELETE FROM {table} WHERE branch = 'epoch_{cluster}_{old}'");
        }
        match batch(session, &text).await {
            Err(stopped) if errors::number(&stopped.error) == errors::NO_SUCH_TABLE => {
                self.ensure(session).await?;
                // The first branch still has to check the table's engine.
                self.forget();
                batch(session, &text).await.map(drop)
            }
            written => written.map(drop),
        }
    }
}

/// The numbers of the sessions that meet one of the conditions, each of which begins with `OR`.
async fn listed(session: &mut Session, conditions: &str) -> Result<Vec<u64>, Stopped> {
    if conditions.is_empty() {
        return Ok(Vec::new());
    }
    let list = format!("SELECT id FROM information_schema.processlist WHERE FALSE{conditions}");
    let id = |row: &Row| row.get_opt::<u64, usize>(0)?.ok();
    Ok(session.batch(&list).await?.iter().flatten().filter_map(id).collect())
}

/// A missing right must not make the resource unusable.
fn unless_refused(done: Result<(), Stopped>) -> Result<(), Stopped> {
    match done {
        Err(Stopped { error, .. }) if !error.is_fatal() => {
            tracing::debug!(%error, "a part of a claim by epoch was refused");
            Ok(())
        }
        done => done,
    }
}
