//! Lets a snapshot transaction read the event store at one consistent point.
//!
//! Events are only added at the end, so the snapshot is just the last position at the time of
//! opening, and takes no locks. The coordinator gets this reader from the store's participant.

use std::time::Duration;

use handfast_core::{
    vote::{Cause, Refusal},
    work::{Rows, Work},
};
use handfast_events::store::Position;
use handfast_participants::{Pending, Reader, Shared, refusal};
use handfast_wire::AppendEvents;

use super::parsed;
use crate::events::{
    Events,
    transactions::rows::{Selection, refused},
};

pub(super) struct SnapshotReader {
    pub(super) events: Events,
    pub(super) last: Position,
}

impl Reader for SnapshotReader {
    fn open<'a>(&'a mut self, _: &'a [Work], _: Duration) -> Pending<'a, Result<(), Refusal>> {
        // The store shows an append before it acknowledges it.
        let store = self.events.open_store().map_err(|closed| refused(closed.into()));
        let opened = store.map(|store| store.last_position()).map(|last| self.last = last);
        Box::pin(async { opened })
    }

    fn read<'a>(
        &'a mut self,
        _: usize,
        work: &'a Work,
        within: Duration,
    ) -> Pending<'a, Result<Vec<Rows>, Refusal>> {
        Box::pin(async move {
            let (append, read) = parsed(work)?.split();
            let Some(read) = read.filter(|_| append == AppendEvents::default()) else {
                let why = "in a snapshot, a branch at the event store has `read` and nothing else";
                return Err(refusal("wrong_work", Cause::Request, why));
            };
            let selection = Selection::new(read).map_err(refused)?;
            self.events.check_active().await.map_err(refused)?;
            Ok(vec![self.events.rows(selection, self.last, within).await?])
        })
    }

    fn share(&mut self) -> Pending<'_, Result<Shared, Refusal>> {
        Box::pin(async { Ok(Shared { position: Some(self.last), ..Shared::default() }) })
    }
}
