//! The trial branch of a check. It goes the way of every branch, and is rolled back.

use std::time::Duration;

use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof, Vote},
    work::{Sql, Statement, Work},
};
use tokio::time::timeout;

use crate::{Branch, Finding, Level, Participant};

/// Most time for the vote, and again for the rollback.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

impl Branch {
    /// A trial belongs to no transaction. It is marked and prepared although it only reads, and it
    /// does not count as work of this start of the node.
    pub(crate) fn is_trial(&self) -> bool {
        self.gid.is_empty()
    }
}

/// Begins a branch in a database, writes its mark, prepares it, and rolls it back. The id must be
/// of no transaction, so that recovery rolls the branch back if this call does not.
pub async fn try_branch(database: &dyn Participant, id: BranchId) -> Finding {
    let statements = vec![Statement { text: "SELECT 1".into(), ..Statement::default() }];
    let work = Work::Sql(Sql { statements, ..Sql::default() });
    let branch = Branch { id: id.clone(), gid: "".into() };
    let (proof, refusal) = match database.prepare(branch, work, STEP_TIMEOUT).await.vote {
        Vote::Yes(proof) => (proof, None),
        Vote::ReadOnly => return Finding::trial_failed("it was not prepared"),
        Vote::No(why) => return Finding::trial_failed(&why.message),
        Vote::Lost(why) => (Proof::default(), Some(why.message)),
    };
    let rollback = match timeout(STEP_TIMEOUT, database.abort(id, proof)).await {
        Ok(Ack::Finished) => None,
        Ok(other) => Some(format!("it was not rolled back: {other}")),
        Err(_) => Some(format!("it was not rolled back within {STEP_TIMEOUT:?}")),
    };
    match refusal.or(rollback) {
        Some(why) => Finding::trial_failed(&why),
        None => {
            let message = "a trial branch was begun, prepared and rolled back";
            Finding::new(Level::Ok, "branch_works", message, "")
        }
    }
}

impl Finding {
    /// The finding for a trial branch that failed, or could not begin.
    pub fn trial_failed(why: &str) -> Self {
        let cure = "remove this cause, and check again: other branches fail in the same way";
        Self::new(Level::Error, "branch_fails", format!("a trial branch failed: {why}"), cure)
    }
}
