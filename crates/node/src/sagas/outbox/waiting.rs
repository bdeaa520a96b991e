//! Finds the kept rows that still wait: starts for their saga, and signals and cancellations for
//! their run. A search by label may read all open transactions, so the node that drains the tables
//! remembers the latter.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    ops::Bound,
};

use futures_util::future::join_all;
use handfast_core::work::Work;
use handfast_node_base::{
    problem::{Problem, codes},
    template,
};
use handfast_node_coordinator::SagaStarter as _;
use handfast_wire::{
    self as wire,
    outbox::{Request, Start},
};

use super::{
    CarryOutRow, RowOrigin, RowToStore,
    keep::{AWAITED_SAGA, KeptBecause, KeptInput, may_come_later},
};
use crate::sagas::Definitions;

/// How many gids one sweep looks at.
const SWEPT_AT_ONCE: usize = 64;

/// The transactions that may keep a waiting signal or cancellation.
#[derive(Default)]
pub(crate) struct WaitingRows {
    /// By the gid of the run that they wait for.
    by_gid: BTreeMap<String, BTreeSet<String>>,
    /// Whether it has all of them. A share never has.
    is_complete: bool,
    /// The last gid of the last sweep.
    swept_to: String,
}

impl Definitions {
    /// Whether kept starts from the table of `resource` wait for this saga, or behind one that has.
    pub(crate) async fn has_waiting_starts(
        &self,
        resource: &str,
        saga: &str,
    ) -> Result<bool, Problem> {
        let labels = vec![format!("{AWAITED_SAGA}={saga}"), format!("outbox={resource}")];
        Ok(!self.open_with_labels(labels, 1).await?.is_empty())
    }

    /// Reads the open kept rows of all tables, once. From then on, each must be noted.
    pub(crate) async fn load_waiting_rows(&self, resources: &[String]) -> Result<(), Problem> {
        if self.waiting_rows.lock().is_complete {
            return Ok(());
        }
        for resource in resources {
            let lines =
                self.open_with_labels(vec![format!("outbox={resource}")], usize::MAX).await?;
            let mut waiting = self.waiting_rows.lock();
            for line in lines.into_iter().filter(|line| !line.labels.contains_key(AWAITED_SAGA)) {
                if let Some(gid) = line.labels.get("for") {
                    waiting.by_gid.entry(gid.clone()).or_default().insert(line.gid);
                }
            }
        }
        self.waiting_rows.lock().is_complete = true;
        Ok(())
    }

    /// Notes a signal or a cancellation that may have been kept to wait for its run.
    pub(crate) fn note_waiting_row(&self, row: &RowToStore) {
        self.waiting_rows
            .lock()
            .by_gid
            .entry(row.about().into())
            .or_default()
            .insert(row.kept_gid());
    }

    /// Forgets some of the rows that wait no more.
    pub(crate) async fn sweep_waiting_rows(&self) {
        let gids = {
            let mut waiting = self.waiting_rows.lock();
            let after = (Bound::Excluded(waiting.swept_to.clone()), Bound::Unbounded);
            let gids = Vec::from_iter(
                waiting.by_gid.range(after).take(SWEPT_AT_ONCE).map(|it| it.0.clone()),
            );
            waiting.swept_to = gids.last().cloned().unwrap_or_default();
            gids
        };
        join_all(gids.iter().map(|gid| self.waiting_rows(gid))).await;
    }

    /// Gives a start or a delivery the cancellation that waits for it, if there is one.
    pub(crate) async fn add_waiting_cancellation(
        &self,
        row: &mut RowToStore,
    ) -> Result<(), Problem> {
        if row.cancellation.is_none() {
            row.cancellation = cancellation_of(row.about(), &self.waiting_rows(row.about()).await?);
        }
        Ok(())
    }

    /// Carries out a kept start. The signals and cancellations of its gid have waited for it, and
    /// their next retry could come too late.
    pub(super) async fn start_before_waiting_rows(
        &self,
        (origin, text): (&RowOrigin, &str),
        (start, gid): (&Start, &str),
        cancellation: Option<&CarryOutRow>,
    ) -> Result<(), Problem> {
        // Most tries end here, and need no search.
        self.terms(&start.saga, start.version, &origin.scope(), 1).await?;
        let rows = self.waiting_rows(gid).await?;
        let cancellation = cancellation_of(gid, rows.iter().chain(cancellation));
        self.carry_out((origin, text), cancellation, None).await?;
        // Their own transactions repeat them.
        _ = self.apply_waiting(rows).await;
        Ok(())
    }

    /// Carries out waiting rows, up to the first that must go on waiting.
    pub(super) async fn apply_waiting(&self, rows: Vec<CarryOutRow>) -> Result<(), Problem> {
        for row in rows {
            match Box::pin(self.carry_out((&row.origin, &row.text), None, None)).await {
                Err(problem) if may_come_later(&problem) => return Err(problem),
                // Its own transaction shows a refusal.
                _ => {}
            }
        }
        Ok(())
    }

    /// The kept signals and cancellations that wait for a run, the oldest first.
    pub(super) async fn waiting_rows(&self, gid: &str) -> Result<Vec<CarryOutRow>, Problem> {
        let remembered = {
            let waiting = self.waiting_rows.lock();
            waiting.is_complete.then(|| waiting.by_gid.get(gid).cloned().unwrap_or_default())
        };
        let kept_gids = match remembered {
            Some(gids) => gids,
            None => {
                let lines = Box::pin(self.open_with_labels(vec![format!("for={gid}")], usize::MAX));
                lines.await?.into_iter().map(|line| line.gid).collect()
            }
        };
        let mut rows = Vec::new();
        for kept in kept_gids {
            if let Some(row) = Box::pin(self.waiting_row(&kept)).await? {
                rows.push(row);
            } else if let Entry::Occupied(mut of_gid) =
                self.waiting_rows.lock().by_gid.entry(gid.into())
            {
                of_gid.get_mut().remove(&kept);
                if of_gid.get().is_empty() {
                    of_gid.remove();
                }
            }
        }
        rows.sort_by_key(|row| row.origin.number);
        Ok(rows)
    }

    /// The signal or cancellation that an open transaction keeps, if it may wait for its run.
    async fn waiting_row(&self, gid: &str) -> Result<Option<CarryOutRow>, Problem> {
        let run = self.transactions.coordinator().api().stored_run(gid).await?;
        let Some(plan) = run.filter(|run| !run.finished).and_then(|run| run.plan) else {
            return Ok(None);
        };
        let may_wait =
            |it: &KeptInput| matches!(it.because, KeptBecause::Untried | KeptBecause::Lost);
        let input = KeptInput::of(&plan).filter(may_wait);
        let work = plan.branches.first().map(|branch| &branch.work);
        let (Some(input), Some(Work::Calls(calls))) = (input, work) else { return Ok(None) };
        let call = template::render(&calls.act, &plan.terms.input, &[]).ok();
        let row = call.map(|call| CarryOutRow::new(&input.outbox_row, input.text(&call.body)));
        Ok(row.filter(|row| {
            matches!(Request::parse(&row.text), Ok(Request::Signal(_) | Request::Cancel(_)))
        }))
    }

    /// At least `limit` open transactions, or all of them.
    pub(super) async fn open_with_labels(
        &self,
        labels: Vec<String>,
        limit: usize,
    ) -> Result<Vec<wire::TransactionLine>, Problem> {
        let mut filter = wire::ListFilter {
            state: Some("open".into()),
            label: labels,
            limit: limit
                .min(self.transactions.rules().limits.list_limit_max as usize)
                .try_into()
                .ok(),
            ..Default::default()
        };
        let mut lines = Vec::new();
        loop {
            let page = match self.transactions.unscoped().list(filter.clone()).await {
                // No transaction can have such a label.
                Err(refusal) if refusal.wire().code == codes::BAD_QUERY.name => return Ok(lines),
                page => page?,
            };
            if let Some(what) = page.unchecked.first() {
                return Err(Problem::new(&codes::UNKNOWN, format!("not searched: {what}")));
            }
            lines.extend(page.transactions);
            filter.after = page.next;
            if filter.after.is_none() || lines.len() >= limit {
                return Ok(lines);
            }
        }
    }
}

fn cancellation_of<'a>(
    gid: &str,
    rows: impl IntoIterator<Item = &'a CarryOutRow>,
) -> Option<Box<CarryOutRow>> {
    let cancels = |row: &&CarryOutRow| match Request::parse(&row.text) {
        Ok(Request::Cancel(cancel)) => cancel.gid == gid,
        _ => false,
    };
    rows.into_iter().find(cancels).cloned().map(Box::new)
}
