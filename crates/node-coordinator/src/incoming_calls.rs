//! Routes each call about transactions from another node of a spread cluster to the part that
//! handles it. A call arrives as a name and an encoded body. The owner (leader) serves the state
//! that exists once in the cluster, such as locks, leases and events, and each share serves the
//! transactions that it holds. The handlers are in many parts, so this table is above all of them.

use std::future::ready;

use handfast_node_base::{
    platform::cluster::node_calls::{Call as _, Members, no_such_call, serve},
    platform::cluster::scatter_gather::part,
    problem::Problem,
};
use handfast_node_features::events::{AskEvents, ChangeEvents};

use super::{
    api::{
        ChangeTransaction, ExchangeWithWorker, ListWorkers, ReadSnapshot, ShowTransaction, Survey,
        WaitForWorker,
    },
    execution::{BorrowSlots, PeerMessages, RepliesReadTo, WakeLanes},
    isolation::{
        AskLocks, CountRunsAhead, CutStep, FindLockHolder, FindSlotHolder, FirstInLine, GiveWay,
        KeepLocks, NextPlace, PollLocks, ReportWaits,
    },
    leases::{AskLease, CheckLeased, RecordLeased},
    recovery::{Differences, EndedBranches, Inquire, ListOpenRuns, ListResources, ServerChanged},
    runs::outbox_time::OutboxesReadTo,
    transactions::Transactions,
};

impl Transactions {
    /// Serves the call `name` of another node, at the cluster's owner.
    pub async fn answer_at_owner(&self, name: &str, body: &[u8]) -> Result<Vec<u8>, Problem> {
        let parts = &self.coordinator().0;
        let isolation = parts.isolation();
        let resources = parts.resources();
        let recovery = parts.recovery();
        match name {
            ReadSnapshot::NAME => serve(body, |it| self.unscoped().read_for_share(it)).await,
            BorrowSlots::NAME => serve(body, |it| parts.lend_slots(it)).await,
            AskLocks::NAME => serve(body, |it| isolation.grant_locks(it)).await,
            NextPlace::NAME => serve(body, |it: NextPlace| ready(Ok(it.at(isolation)))).await,
            FindLockHolder::NAME => serve(body, |it: FindLockHolder| it.at(isolation)).await,
            KeepLocks::NAME => serve(body, |it| isolation.keep_locks(it)).await,
            ReportWaits::NAME => serve(body, |it: ReportWaits| it.at(isolation)).await,
            CheckLeased::NAME => serve(body, |it| isolation.leases().check_here(it)).await,
            AskLease::NAME => serve(body, |it| isolation.leases().ask_lease_here(it)).await,
            RepliesReadTo::NAME => {
                serve(body, |it: RepliesReadTo| ready(Ok(it.at(resources)))).await
            }
            OutboxesReadTo::NAME => {
                serve(body, |_: OutboxesReadTo| ready(Ok(parts.runs().outboxes_read_to_ms()))).await
            }
            AskEvents::NAME => serve(body, |it| resources.ask_events(it)).await,
            ChangeEvents::NAME => serve(body, |it| resources.change_events(it)).await,
            ServerChanged::NAME => serve(body, |it| ready(Ok(recovery.server_changed(&it)))).await,
            _ => Err(no_such_call(name)),
        }
    }

    /// Serves the call `name` of another node, at a share.
    pub async fn answer_at_share(
        &self,
        members: &Members,
        name: &str,
        body: &[u8],
    ) -> Result<Vec<u8>, Problem> {
        let parts = &self.coordinator().0;
        let isolation = parts.isolation();
        let execution = parts.execution();
        let recovery = parts.recovery();
        match name {
            CutStep::NAME => serve(body, |it| isolation.take_cut_step(it)).await,
            FirstInLine::NAME => serve(body, |it: FirstInLine| it.at(isolation, members)).await,
            CountRunsAhead::NAME => {
                serve(body, |it: CountRunsAhead| it.at(isolation, members)).await
            }
            FindSlotHolder::NAME => {
                serve(body, |it: FindSlotHolder| part(members, ready(Ok(it.at(isolation))))).await
            }
            PollLocks::NAME => serve(body, |it| isolation.list_locks(it)).await,
            GiveWay::NAME => serve(body, |it: GiveWay| it.at(isolation)).await,
            RecordLeased::NAME => serve(body, |it| isolation.leases().record_here(it)).await,
            WakeLanes::NAME => serve(body, |it: WakeLanes| it.at(execution)).await,
            PeerMessages::NAME => serve(body, |it| execution.peer_messages(it)).await,
            Inquire::NAME => serve(body, |it| recovery.inquired(it)).await,
            EndedBranches::NAME => serve(body, |it| recovery.ended_branches(it)).await,
            Differences::NAME => serve(body, |it| recovery.differences(it)).await,
            ListOpenRuns::NAME => serve(body, |it| ready(Ok(recovery.open_runs(&it)))).await,
            ListResources::NAME => {
                serve(body, |_: ListResources| ready(Ok(recovery.seen_resources()))).await
            }
            ShowTransaction::NAME => {
                serve(body, |it: ShowTransaction| it.at(self.unscoped())).await
            }
            ChangeTransaction::NAME => {
                serve(body, |it: ChangeTransaction| it.at(self.unscoped())).await
            }
            ExchangeWithWorker::NAME => {
                serve(body, |it: ExchangeWithWorker| it.at(parts.api())).await
            }
            WaitForWorker::NAME => serve(body, |it: WaitForWorker| it.at(parts.api())).await,
            ListWorkers::NAME => serve(body, |it: ListWorkers| it.at(parts.api(), members)).await,
            Survey::NAME => serve(body, |it: Survey| it.at(parts.api(), members)).await,
            _ => Err(no_such_call(name)),
        }
    }
}
