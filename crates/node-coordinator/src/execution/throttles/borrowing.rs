//! Lets the shares of a spread cluster borrow the slots of limited steps from its owner, so that a
//! `concurrency` is exact for the whole cluster. While the owner is away, a share begins no such
//! call.

use std::{sync::Arc, time::Duration};

use handfast_core::{id::RunId, share::Blocks};
use handfast_node_base::{
    platform::cluster::node_calls::{Call, Members, To},
    problem::Problem,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{execution::Execution, model::call_rules::SagaStep, resources::limiter::SlotUse};

/// How often a share asks while its calls wait. Other shares' calls end without its knowledge.
const ASK_EVERY: Duration = Duration::from_millis(20);
/// How often it reports otherwise. A new owner lends nothing before it has heard every share.
const REPORT_EVERY: Duration = Duration::from_millis(250);
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);

/// A share's report of its slots. The response has those that it gets now.
#[derive(Serialize, Deserialize)]
pub(crate) struct BorrowSlots {
    pub(super) epoch: u32,
    /// Rises with each report of the share.
    pub(super) number: u64,
    /// The version of the map of shares, which changes with each move of a block.
    pub(super) map_version: u64,
    /// The blocks whose running calls are all counted in `steps`.
    pub(super) blocks: Blocks,
    pub(super) steps: Vec<(SagaStep, SlotUse)>,
}

impl Call for BorrowSlots {
    const NAME: &'static str = "borrow-slots";
    const MAY_REPEAT: bool = false;
    type Response = Vec<(SagaStep, u32)>;
}

impl Execution {
    /// Runs at the owner.
    pub(crate) async fn lend_slots(
        &self,
        members: &Members,
        report: BorrowSlots,
    ) -> Result<Vec<(SagaStep, u32)>, Problem> {
        self.role.ownership().check().await?;
        let map = members.spread.map();
        let has_ended = |epoch| map.has_ended(RunId { epoch, number: 0 });
        let limiters = self.throttles.limiters.lock();
        let concurrency_of = |step: &SagaStep| limiters.get(step)?.limit().concurrency;
        let now_ms = self.role.time_of_day_ms();
        Ok(self.throttles.lender.lock().lend(report, concurrency_of, has_ended, now_ms))
    }

    /// Runs at a share, until it stops.
    pub(crate) async fn borrow_slots(self: Arc<Self>) {
        let Some(borrower) = &self.throttles.borrower else { return };
        for number in 1..u64::MAX {
            let Some(report) = self.report_slots(&borrower.members, number) else {
                borrower.has_news.notified().await;
                continue;
            };
            let is_waiting = report.steps.iter().any(|(_, slots)| slots.wanted > 0);
            let blocks = report.blocks;
            let lent = timeout(RESPONSE_WITHIN, borrower.members.call(To::Owner, report)).await;
            let has_them_still = blocks.without(borrower.members.holding.blocks()).is_empty();
            let lent = lent.ok().and_then(Result::ok).filter(|_| has_them_still);
            for (step, slots) in lent.unwrap_or_default() {
                let limiter = self.throttles.limiters.lock().get(&step).cloned();
                limiter.inspect(|limiter| limiter.add_borrowed(slots));
            }
            let pause = if is_waiting { ASK_EVERY } else { REPORT_EVERY };
            _ = timeout(pause, borrower.has_news.notified()).await;
        }
    }

    /// Called when blocks leave. A new owner does not wait for the report of a share without
    /// blocks, and so would not know of its unused slots.
    pub(in crate::execution) fn drop_borrowed_slots(&self) {
        self.throttles.limiters.lock().values().for_each(|limiter| limiter.drop_borrowed());
    }

    /// `None` if no step has a `concurrency`.
    fn report_slots(&self, members: &Members, number: u64) -> Option<BorrowSlots> {
        let epoch = self.role.ownership().epoch()?.number;
        let map_version = members.spread.map().version;
        // A block that comes or goes meanwhile may be counted only in part.
        let before = members.holding.blocks();
        let limiters = self.throttles.limiters.lock();
        let steps = limiters.iter().filter_map(|(step, it)| Some((step.clone(), it.slot_use()?)));
        let steps = Vec::from_iter(steps);
        let blocks = before.without(Blocks::ALL.without(members.holding.blocks()));
        (!steps.is_empty()).then_some(BorrowSlots { epoch, number, map_version, blocks, steps })
    }
}
