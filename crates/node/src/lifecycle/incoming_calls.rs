//! Dispatches each call from another node to the feature that responds to it.

use handfast_node_base::{
    platform::cluster::node_calls::{Call as _, serve},
    problem::Problem,
};
use handfast_node_features::{
    keys::{BeginFormerKey, FindKey},
    locks::{ListLocks, ReleaseLocks, TakeLocks},
};

use crate::{
    lifecycle::{node::Node, share::Share},
    operations::{audit::WriteAudit, loss_report::Resume, overview::Measure},
    sagas::outbox::{CarryOutRow, StoreRows},
    sagas::{
        BeginTry, CountRuns, CountStarts, MarkRestarted, ObeysCallRules, RestartRun, RunSaga,
        SagasChanged, StartRun,
    },
};

impl Node {
    /// Answers a call of another node, or of this node's share.
    ///
    /// # Errors
    /// The problem that the caller gets.
    pub async fn answer(&self, name: &str, body: &[u8]) -> Result<Vec<u8>, Problem> {
        match name {
            WriteAudit::NAME => serve(body, |write: WriteAudit| write.to(self.audit())).await,
            TakeLocks::NAME => serve(body, |it: TakeLocks| it.at(self.locks())).await,
            ReleaseLocks::NAME => serve(body, |it: ReleaseLocks| it.at(self.locks())).await,
            ListLocks::NAME => serve(body, |it: ListLocks| it.at(self.locks())).await,
            MarkRestarted::NAME => serve(body, |it: MarkRestarted| it.at(self.sagas())).await,
            _ => self.transactions().answer_at_owner(name, body).await,
        }
    }
}

impl Share {
    /// Answers a call of another node, or of the owner in this one.
    ///
    /// # Errors
    /// The problem that the caller gets.
    pub async fn answer(&self, name: &str, body: &[u8]) -> Result<Vec<u8>, Problem> {
        let (coordinator, members) = (self.coordinator(), self.members());
        match name {
            SagasChanged::NAME => serve(body, |it: SagasChanged| it.at(self.sagas())).await,
            ObeysCallRules::NAME => {
                serve(body, |_: ObeysCallRules| std::future::ready(Ok(()))).await
            }
            RunSaga::NAME => serve(body, |it: RunSaga| it.at(self.sagas())).await,
            RestartRun::NAME => serve(body, |it: RestartRun| it.at(self.sagas())).await,
            BeginTry::NAME => serve(body, |it: BeginTry| it.at(self.sagas())).await,
            StartRun::NAME => serve(body, |it: StartRun| it.at(self.sagas())).await,
            StoreRows::NAME => serve(body, |it: StoreRows| it.at(self.sagas())).await,
            CarryOutRow::NAME => serve(body, |it: CarryOutRow| it.at(self.sagas())).await,
            CountRuns::NAME => serve(body, |it: CountRuns| it.at(coordinator, members)).await,
            CountStarts::NAME => serve(body, |it: CountStarts| it.at(coordinator, members)).await,
            FindKey::NAME => serve(body, |it: FindKey| it.at(self.keys())).await,
            BeginFormerKey::NAME => serve(body, |it: BeginFormerKey| it.at(self.keys())).await,
            Resume::NAME => {
                serve(body, |_: Resume| std::future::ready(Resume::at(coordinator, self.keys())))
                    .await
            }
            Measure::NAME => {
                serve(body, |it: Measure| it.at((coordinator, self.keys()), members)).await
            }
            _ => self.transactions().answer_at_share(members, name, body).await,
        }
    }
}
