//! Finds the kept rows that still wait, by their labels.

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
    CarryOutRow, RowOrigin,
    keep::{AWAITED_SAGA, KeptBecause, KeptInput},
};
use crate::sagas::Definitions;

/// The most waiting rows of one gid that its kept start looks at.
const ROWS_OF_GID_MAX: usize = 256;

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

    /// Carries out a kept start. The signals and cancellations of its gid have waited for it, and
    /// their next retry could come too late.
    pub(super) async fn start_before_waiting_rows(
        &self,
        (origin, text): (&RowOrigin, &str),
        start: &Start,
        gid: &str,
    ) -> Result<(), Problem> {
        // Most tries end here, and need no search.
        self.terms(&start.saga, start.version, &origin.scope(), 1).await?;
        let mut rows = Vec::new();
        for kept in self.open_with_labels(vec![format!("for={gid}")], ROWS_OF_GID_MAX).await? {
            rows.extend(self.waiting_row(&kept).await?);
        }
        rows.sort_by_key(|row| row.origin.written_at_ms);
        let is_cancellation = |row: &&CarryOutRow| match Request::parse(&row.text) {
            Ok(Request::Cancel(cancel)) => cancel.gid == gid,
            _ => false,
        };
        let cancellation = rows.iter().find(is_cancellation).cloned().map(Box::new);
        self.carry_out((origin, text), cancellation, None).await?;
        for row in rows {
            if matches!(Request::parse(&row.text), Ok(Request::Signal(_))) {
                // Its own transaction repeats it, and shows a refusal.
                _ = self.carry_out((&row.origin, &row.text), None, None).await;
            }
        }
        Ok(())
    }

    /// The request that a transaction keeps, if it may have waited for its run.
    async fn waiting_row(&self, gid: &str) -> Result<Option<CarryOutRow>, Problem> {
        let run = self.transactions.coordinator().api().stored_run(gid).await?;
        let Some(plan) = run.and_then(|run| run.plan) else { return Ok(None) };
        let input = KeptInput::of(&plan).filter(|it| matches!(it.because, KeptBecause::Untried));
        let work = plan.branches.first().map(|branch| &branch.work);
        let (Some(input), Some(Work::Calls(calls))) = (input, work) else { return Ok(None) };
        let call = template::render(&calls.act, &plan.terms.input, &[]).ok();
        Ok(call.map(|call| CarryOutRow::new(&input.outbox_row, input.text(&call.body))))
    }

    /// The gids of up to `limit` open transactions.
    async fn open_with_labels(
        &self,
        labels: Vec<String>,
        limit: usize,
    ) -> Result<Vec<String>, Problem> {
        let mut filter = wire::TransactionFilter::default();
        filter.state = Some("open".into());
        filter.label = labels;
        filter.limit = (limit == 1).then_some(1);
        let mut gids = Vec::new();
        loop {
            let page = match self.transactions.unscoped().list(filter.clone()).await {
                // No transaction can have such a label.
                Err(refusal) if refusal.wire().code == codes::BAD_QUERY.name => return Ok(gids),
                page => page?,
            };
            if let Some(what) = page.unchecked.first() {
                return Err(Problem::new(&codes::UNKNOWN, format!("not searched: {what}")));
            }
            gids.extend(page.transactions.into_iter().map(|line| line.gid));
            filter.after = page.next;
            if filter.after.is_none() || gids.len() >= limit {
                return Ok(gids);
            }
        }
    }
}
