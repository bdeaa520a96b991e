//! Evaluates the conditions of the form "no event after this position matches this query" before an
//! append is written. `Events::carry_out` calls this for every command.
//!
//! Most searches are quick. The others run one at a time, so that they leave processors for all
//! other work, and they end when their caller leaves or the node stops.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use handfast_events::{
    NodeStore,
    engine::{Budget, Searched},
    limits::Invalid,
    store::{Check, Command, LOCK, Position, Refusal},
};
use tokio::{task::block_in_place, time::timeout};

use crate::events::{Closed, Events};

/// How long a slow search waits for its turn.
const TURN_WAIT: Duration = Duration::from_secs(10);

/// Cancels a search when it is dropped.
#[derive(Default)]
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

impl From<Closed> for Refusal {
    fn from(_: Closed) -> Self {
        Self::Busy("it is being closed")
    }
}

impl Events {
    /// Searches the store for the queries in a command's checks. With `in_place`, a quick search
    /// may block this thread.
    pub(crate) async fn search(
        &self,
        store: &dyn NodeStore,
        command: Command,
        in_place: bool,
    ) -> Result<(Command, Searched), Refusal> {
        let Some((index, after)) = latest_query(&command) else {
            return store.search(&command, Budget::QUICK).map(|searched| (command, searched));
        };
        let last = store.last_position();
        if after > last {
            // The check would find nothing for a long time, whatever happens.
            let field = format!("checks[{index}].after");
            let why = format!("is {after}, and the last position is {last}");
            return Err(Refusal::Invalid(Invalid { field, why }));
        }
        self.refuse_lost_checks(command.checks()).await?;
        let quick = |store: &dyn NodeStore| {
            store.search(&command, Budget::QUICK).map(|searched| (command, searched))
        };
        let (command, searched) = match in_place {
            true => block_in_place(|| quick(store))?,
            false => self.with_store(quick).await??,
        };
        if searched.is_complete() {
            return Ok((command, searched));
        }
        let mut ending = self.ending();
        tokio::select! {
            searched = self.search_slowly(command) => searched,
            _ = ending.wait_for(|ending| *ending) => Err(Closed.into()),
        }
    }

    async fn search_slowly(&self, command: Command) -> Result<(Command, Searched), Refusal> {
        let turn = timeout(TURN_WAIT, self.slow_searches().acquire_owned()).await;
        let turn = turn.map_err(|_| Refusal::Busy("too many appends have slow queries"))?;
        let cancel = CancelOnDrop::default();
        let budget = Budget::FULL.until(Arc::clone(&cancel.0));
        self.with_store(move |store| {
            let _turn = turn;
            store.search(&command, budget).map(|searched| (command, searched))
        })
        .await?
    }

    /// Refuses a decision that rests on lost events. Its check finds only events that were added.
    async fn refuse_lost_checks(&self, checks: &[Check]) -> Result<(), Refusal> {
        for (index, check) in checks.iter().enumerate() {
            let Check::Nothing { after, .. } = check else { continue };
            let lost = self.lost_up_to(*after).await;
            if lost.map_err(|_| Refusal::Busy("it cannot be read now"))?.is_some() {
                let field = format!("checks[{index}].after");
                let why = format!(
                    "is {after}, which was lost when the event store was restored or lost its \
                     end: read the events from the beginning, and decide again"
                );
                return Err(Refusal::Invalid(Invalid { field, why }));
            }
        }
        Ok(())
    }
}

/// Of the checks with a query, that with the highest `after`: its index, and that position.
fn latest_query(command: &Command) -> Option<(usize, Position)> {
    let after = |(index, check): (usize, &Check)| match check {
        // A lock counts too, since the search for it may block.
        Check::Nothing { after, .. } => Some((index, if *after == LOCK { 0 } else { *after })),
        Check::Stream { .. } | Check::Fence { .. } => None,
    };
    command.checks().iter().enumerate().filter_map(after).max_by_key(|(_, after)| *after)
}
