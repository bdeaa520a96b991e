//! Deletes sagas. Their runs are not affected: each has its own copy of the definition.

use std::{collections::BTreeMap, sync::Arc};

use handfast_node_base::{
    platform::partition_host::NotAsked,
    problem::{Problem, codes},
};
use handfast_wire as wire;
use parking_lot::Mutex;

use super::{Definitions, NotKept, no_such_saga, store::line_of};

/// The subscriptions and flows that run sagas: by their kind, each name with its saga.
pub(super) type Users = Mutex<BTreeMap<&'static str, Vec<(String, String)>>>;

impl Definitions {
    /// Deletes all versions of a saga, and returns them. `by` is the operator.
    ///
    /// # Errors
    /// It is not deleted. After `not_written` or `bug_here`, it may be.
    pub async fn delete(&self, name: &str, by: &str) -> Result<wire::SagaLine, Problem> {
        self.dry_delete(name).await?;
        let (sagas, wanted) = (Arc::clone(&self.sagas), name.to_owned());
        let done = self.aside(move || sagas.delete(&wanted), "whether it is deleted is not known");
        let done = self.ownership().unless_down(done).await.ok_or(NotAsked::Unknown)?;
        let deleted = done?.map_err(|why| self.not_kept(name, why))?;
        let deleted = deleted.ok_or_else(|| no_such_saga(name, None))?;
        tracing::warn!(saga = name, by, "an operator deleted a saga");
        self.until_seen().await;
        Ok(deleted)
    }

    /// The versions that [`Definitions::delete`] would delete.
    ///
    /// # Errors
    /// There is no such saga, a subscription or a flow names it, or the node must not act.
    pub async fn dry_delete(&self, name: &str) -> Result<wire::SagaLine, Problem> {
        self.ownership().check_confirmed().await?;
        let line = line_of(&self.sagas.versions(name)).ok_or_else(|| no_such_saga(name, None))?;
        for (kind, users) in &*self.users.lock() {
            if let Some((user, _)) = users.iter().find(|(_, saga)| saga == name) {
                let detail = format!("the {kind} `{user}` runs the saga `{name}`");
                return Err(Problem::new(&codes::SAGA_IN_USE, detail));
            }
        }
        Ok(line)
    }

    /// Replaces the users of one kind, such as `flow`: each name with the saga that it runs.
    pub(crate) fn set_users(&self, kind: &'static str, users: Vec<(String, String)>) {
        self.users.lock().insert(kind, users);
    }

    /// The refusal of a run whose definition is `missing`. A request that is repeated after the
    /// saga was deleted must not be told that nothing has happened.
    pub(super) async fn not_run(&self, name: &str, gid: Option<&str>, missing: Problem) -> Problem {
        let Some(gid) = gid.filter(|_| self.sagas.highest_deleted(name).is_some()) else {
            return missing;
        };
        match self.transactions.unscoped().show(gid, false).await {
            Ok(_) => {
                let detail = format!("the transaction {gid:?} exists, and its saga may be deleted");
                let cure = "Read the outcome of this gid. Do not run it again under another one.";
                Problem::new(&codes::OTHER_CONTENT, detail).cure(cure)
            }
            Err(problem) if problem.wire().status == 404 => missing,
            Err(problem) => problem,
        }
    }

    pub(super) fn not_kept(&self, name: &str, why: NotKept) -> Problem {
        match why {
            NotKept::VersionTaken => {
                let detail = match self.sagas.highest_deleted(name) {
                    Some(last) => format!("this version is taken; those up to {last} were deleted"),
                    None => why.to_string(),
                };
                Problem::new(&codes::SAGA_VERSION_TAKEN, detail)
            }
            NotKept::TooMuch(why) => Problem::new(&codes::SAGAS_FULL, why),
            NotKept::Io(error) => {
                tracing::error!(%error, "a saga was not written");
                Problem::new(&codes::NOT_WRITTEN, format!("{}", error.kind()))
            }
        }
    }
}
