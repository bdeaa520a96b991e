//! Gives each call of another node to the feature that answers it.

use crate::{
    audit::WriteAudit,
    coordinator::WakeLanes,
    coordinator::{AskLocks, CutStep, KeepLocks, PollLocks, ReadSnapshot},
    coordinator::{ChangeTransaction, ShowTransaction, Survey},
    coordinator::{
        Differences, EndedBranches, Inquire, ListOpenRuns, ListResources, PeerMessages,
        ServerChanged,
    },
    coordinator::{GiveWay, ReportWaits},
    events::{AskEvents, ChangeEvents},
    locks::{ListLocks, ReleaseLocks, TakeLocks},
    loss::Resume,
    members::{Call as _, serve},
    node::Node,
    overview::Measure,
    problem::{Problem, codes},
    sagas::SagasChanged,
    sagas::{CountRuns, RunSaga},
    share::Share,
};

impl Node {
    /// Answers a call of another node, or of this node's share.
    ///
    /// # Errors
    /// The problem that the caller gets.
    pub async fn answer(&self, name: &str, body: &[u8]) -> Result<Vec<u8>, Problem> {
        at_owner(self, name, body).await
    }
}

impl Share {
    /// Answers a call of another node, or of the owner in this one.
    ///
    /// # Errors
    /// The problem that the caller gets.
    pub async fn answer(&self, name: &str, body: &[u8]) -> Result<Vec<u8>, Problem> {
        at_share(self, name, body).await
    }
}

async fn at_owner(node: &Node, name: &str, body: &[u8]) -> Result<Vec<u8>, Problem> {
    match name {
        WriteAudit::NAME => serve(body, |write: WriteAudit| write.to(node.audit())).await,
        ReadSnapshot::NAME => {
            serve(body, |read: ReadSnapshot| node.transactions().read_for_share(read)).await
        }
        AskLocks::NAME => serve(body, |ask: AskLocks| node.coordinator().grant_locks(ask)).await,
        KeepLocks::NAME => serve(body, |keep: KeepLocks| node.coordinator().keep_locks(keep)).await,
        AskEvents::NAME => serve(body, |it| node.coordinator().ask_events(it)).await,
        ChangeEvents::NAME => serve(body, |it| node.coordinator().change_events(it)).await,
        TakeLocks::NAME => serve(body, |it: TakeLocks| it.at(node.locks())).await,
        ReleaseLocks::NAME => serve(body, |it: ReleaseLocks| it.at(node.locks())).await,
        ListLocks::NAME => serve(body, |it: ListLocks| it.at(node.locks())).await,
        ReportWaits::NAME => serve(body, |it: ReportWaits| it.at(node.coordinator())).await,
        ServerChanged::NAME => {
            serve(body, |it: ServerChanged| {
                std::future::ready(Ok(node.coordinator().server_changed(&it)))
            })
            .await
        }
        _ => Err(no_such_call(name)),
    }
}

async fn at_share(share: &Share, name: &str, body: &[u8]) -> Result<Vec<u8>, Problem> {
    match name {
        CutStep::NAME => serve(body, |step: CutStep| share.coordinator().take_cut_step(step)).await,
        PollLocks::NAME => serve(body, |it: PollLocks| share.coordinator().list_locks(it)).await,
        WakeLanes::NAME => serve(body, |it: WakeLanes| it.at(share.coordinator())).await,
        GiveWay::NAME => serve(body, |it: GiveWay| it.at(share.coordinator())).await,
        SagasChanged::NAME => serve(body, |it: SagasChanged| it.at(share.sagas())).await,
        Inquire::NAME => serve(body, |it: Inquire| share.coordinator().inquired(it)).await,
        PeerMessages::NAME => {
            serve(body, |it: PeerMessages| share.coordinator().peer_messages(it)).await
        }
        EndedBranches::NAME => {
            serve(body, |it: EndedBranches| share.coordinator().ended_branches(it)).await
        }
        Differences::NAME => {
            serve(body, |it: Differences| share.coordinator().differences(it)).await
        }
        ListOpenRuns::NAME => {
            serve(body, |it: ListOpenRuns| {
                std::future::ready(Ok(share.coordinator().open_runs(&it)))
            })
            .await
        }
        ListResources::NAME => {
            serve(body, |_: ListResources| {
                std::future::ready(Ok(share.coordinator().seen_resources()))
            })
            .await
        }
        Resume::NAME => serve(body, |_: Resume| std::future::ready(Resume::at(share))).await,
        ShowTransaction::NAME => {
            serve(body, |it: ShowTransaction| it.at(share.transactions())).await
        }
        ChangeTransaction::NAME => {
            serve(body, |it: ChangeTransaction| it.at(share.transactions())).await
        }
        RunSaga::NAME => serve(body, |it: RunSaga| it.at(share.sagas())).await,
        Survey::NAME => serve(body, |it: Survey| it.at(share.coordinator(), share.members())).await,
        CountRuns::NAME => {
            serve(body, |it: CountRuns| it.at(share.coordinator(), share.members())).await
        }
        Measure::NAME => {
            let measured = (share.coordinator(), share.keys());
            serve(body, |it: Measure| it.at(measured, share.members())).await
        }
        _ => Err(no_such_call(name)),
    }
}

fn no_such_call(name: &str) -> Problem {
    Problem::new(&codes::BUG_HERE, format!("this node does not know the call {name:?}"))
        .cure("Run the same version of Handfast on all nodes.")
}
