//! Locks that a transaction holds from before its first branch until it has ended everywhere.

mod sweep;
mod table;

use std::{cell::LazyCell, collections::HashSet, sync::Arc};

use handfast_core::{id::RunId, share::block, transaction::Transaction};
use handfast_runtime::Addressed;
use handfast_wire as wire;
use tokio::time::timeout;

pub(crate) use self::table::OwnersLocks;
use crate::{
    coordinator::{
        Coordinator, Inner,
        model::requests::{Rejected, WantedLocks},
        runs::loss::Loss,
    },
    locks::{self, Asker, ListLocks, Locks},
    members::To,
};

/// The locks of a transaction that has not begun. Dropped, they are released.
pub(crate) enum TakenLocks {
    Here(locks::Taken),
    AtOwner(table::PendingLocks),
}

impl Coordinator {
    /// Takes the locks of a transaction that has not begun yet. `None` if there is nothing to take:
    /// it wants none, or has begun already.
    pub(crate) async fn take_locks(
        &self,
        gid: &str,
        is_new: bool,
        wanted: &WantedLocks,
    ) -> Result<Option<TakenLocks>, Rejected> {
        if wanted.names.is_empty() || !is_new && self.look(gid).await?.is_some() {
            return Ok(None);
        }
        let taken = match (&self.inner.locks, self.inner.members()) {
            (Some(locks), None) => {
                let asker = Asker { epoch: self.inner.runs.epoch, number: 0 };
                let taken = locks.take(gid, asker, &wanted.names, wanted.wait).await;
                taken.map(TakenLocks::Here).map_err(Rejected::from)
            }
            (None, Some(members)) => {
                // Boxed, because every request holds this future, and few come here.
                Box::pin(self.inner.take_at_owner(members, gid, wanted))
                    .await
                    .map(TakenLocks::AtOwner)
            }
            // The owner of a spread storage runs no transaction.
            _ => Err(Rejected::Stopping),
        };
        // The same request may have come twice. Then the first one has, or had, the locks.
        if !is_new && self.look(gid).await?.is_some() {
            return Ok(None);
        }
        self.inner.unless_handing_over(taken.map(Some))
    }

    /// For a share: from now on it looks after the locks that the owner has in its blocks.
    pub(crate) fn begin_sweeping_locks(&self) {
        self.inner.tasks.spawn(sweep::keep_sweeping(Arc::clone(&self.inner)));
    }

    /// Hands a new run to its machine. From then on it holds the locks until it has ended.
    pub(crate) fn submit(
        &self,
        begin: Addressed<Transaction>,
        run: RunId,
        taken: Option<TakenLocks>,
    ) -> Result<(), Rejected> {
        let send = || Ok(self.inner.driver.try_send(begin)?);
        let sent = match taken {
            None => send(),
            Some(TakenLocks::Here(taken)) => {
                // Before the machine has the input, because it may end at once.
                taken.keep();
                send().map(|()| taken.begun())
            }
            Some(TakenLocks::AtOwner(taking)) => taking.begin(run, send),
        };
        sent.inspect_err(|_| drop(self.inner.forget(run)))
    }
}

impl Inner {
    /// The names of the locks that a transaction holds.
    pub(crate) fn locks_of(&self, gid: &str) -> Vec<String> {
        self.locks.as_ref().map_or_else(|| self.owners_locks.names(gid), |it| it.held_by(gid))
    }

    /// Releases the locks of a transaction whose end is durable.
    pub(crate) fn release_locks(self: &Arc<Self>, gid: &str) {
        self.locks.as_ref().map_or_else(|| self.release_at_owner(gid), |locks| locks.ended(gid));
    }

    /// At a share, before it says that a transaction has ended: the caller may want its locks next.
    pub(crate) async fn wait_for_release(self: &Arc<Self>, view: &mut wire::Transaction) {
        if self.locks.is_none() && has_ended(view) {
            if self.moves.is_unswept(&view.gid) {
                // It has ended before this share heard of its locks, so nothing has released them.
                let sweep = self.sweep([block(&view.gid)].into_iter().collect());
                let _ = Box::pin(timeout(table::BRIEFLY, sweep)).await;
            }
            Box::pin(self.until_released(&view.gid)).await;
            view.locks.clear();
        }
    }

    /// At a share: asks the owner for the locks of an open transaction that has some, or has just
    /// moved here. An operator may have taken one away.
    pub(crate) async fn check_locks(&self, view: &mut wire::Transaction) {
        let Some(members) = self.members().filter(|it| it.is_share() && !has_ended(view)) else {
            return;
        };
        if view.locks.is_empty() && self.owners_locks.lock().known.holds(&view.gid) {
            return;
        }
        let asked = members.call(To::Owner, ListLocks::Of(view.gid.as_str().into()));
        if let Ok(Ok(listed)) = timeout(table::BRIEFLY, asked).await {
            let held = listed.held.iter().flat_map(|(_, held)| held);
            view.locks = held.map(|held| (*held.lock).into()).collect();
        }
    }
}

fn has_ended(view: &wire::Transaction) -> bool {
    matches!(view.state, wire::State::Committed | wire::State::Aborted)
}

fn report_lost(gid: &str, locks: &str) {
    tracing::error!(
        gid,
        locks,
        "the log has lost the outcome of a transaction with locks: check its participants, then \
         use `handfast lock release`"
    );
}

/// After a start: releases the locks of transactions that are not open. Of one that had not been
/// recorded, nothing can have happened. But if the log has lost its end, its records may be gone.
pub(crate) fn release_ended<'a>(
    locks: &Locks,
    open: impl Iterator<Item = &'a Arc<str>>,
    loss: &Loss,
) {
    // Only if a transaction has a lock: millions may be open.
    let open = LazyCell::new(|| open.map(|gid| &**gid).collect::<HashSet<&str>>());
    locks.release_unneeded(|gid, epoch| {
        let is_unclear = !open.contains(gid) && loss.is_before(RunId { epoch, number: 0 });
        if is_unclear {
            report_lost(gid, &locks.held_by(gid).join(", "));
        }
        is_unclear || open.contains(gid)
    });
}
