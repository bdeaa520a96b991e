//! The findings about session leases in the check of a resource. They tell an operator by which
//! path transactions commit at a database, why `may_decide` has no effect, and which prepared
//! branch keeps its locks because its decision is not known. None of this is visible to
//! applications, except as slowness. `recovery::health` adds these findings to the others.

use std::sync::Arc;

use handfast_core::{
    id::BranchId,
    lease::LeaseId,
    vote::{Cause, Refusal},
};
use handfast_participants::{
    Finding, Level,
    leasing::{LeaseTerms, Templates},
};
use tokio::time::timeout;

use super::{ASKED_WITHIN, DEFAULT_DEADLINE_MS, Lease, Leases, Resource};

const TURN_LEASES_ON: &str = "if your application runs blocks here, make them faster with \
    `session_leases = true`: see \"Make blocks faster\" in docs/guide/databases.md";
const REMOVE_OBSTACLE: &str = "if your application runs blocks here, remove that cause to make \
    them faster: see \"Which blocks use a lease\" in docs/reference/session-leases.md";

impl Leases {
    pub(crate) async fn findings(&self, resource: &Resource) -> Vec<Finding> {
        let unknown = self.unknown_decision(&resource.name).await;
        unknown.into_iter().chain(self.cannot_decide(resource).await).collect()
    }

    /// Tells by which path, and because of which setting, an SDK's plain transaction blocks commit
    /// if they join this database first. A slow path is no fault, so it only gets a hint.
    pub(crate) async fn commit_path(&self, resource: &Resource) -> Option<Finding> {
        resource.participant.leasing()?;
        let (path, hint) = self.describe_path(resource).await?;
        Some(Finding {
            level: Level::Ok,
            code: "commit_path",
            message: format!(
                "plain blocks (without a gid of their own) that join it first take the path {path}"
            ),
            cure: hint.into(),
        })
    }

    /// The path with its reason, and how to get a faster one unless the settings have chosen it.
    /// `None` if the database does not answer.
    async fn describe_path(&self, resource: &Resource) -> Option<(String, &'static str)> {
        let open = |why: &str, hint: &'static str| {
            Some((format!("`open`, the slowest (two or more requests): {why}"), hint))
        };
        if resource.session_leases == Some(false) {
            return open("it has `session_leases = false`", "");
        }
        if !self.resources.values().any(|one| one.session_leases == Some(true)) {
            return open("no database has `session_leases` or `may_decide`", TURN_LEASES_ON);
        }
        if let Err(why) = self.check_room(DEFAULT_DEADLINE_MS) {
            return open(&why, REMOVE_OBSTACLE);
        }
        let why = match self.trial_templates(resource).await? {
            Err(why) if why.cause.retryable() => return None,
            Err(why) => return open(&why.message, REMOVE_OBSTACLE),
            Ok(made) if !made.decide.is_empty() => {
                let path = "`database` (no request; its commit decides): it has `may_decide`";
                return Some((path.into(), ""));
            }
            Ok(_) if resource.may_decide => "it has `may_decide`, but cannot decide",
            Ok(_) if resource.session_leases == Some(true) => "it has `session_leases`",
            Ok(_) => {
                "another database has `session_leases` or `may_decide`; a token that may use no \
                 such database takes the path `open`"
            }
        };
        Some((format!("`leased` (one request; the node decides): {why}"), ""))
    }

    /// The statements that a lease would get. `None` without a response in time.
    async fn trial_templates(&self, resource: &Resource) -> Option<Result<Templates, Refusal>> {
        let terms = LeaseTerms {
            lease: LeaseId { epoch: 0, count: 0 },
            gid_prefix: String::new(),
            lock: resource.may_decide.then(|| self.lock_of(&resource.name)),
        };
        timeout(ASKED_WITHIN, resource.participant.leasing()?.templates(terms)).await.ok()
    }

    /// The warning about a prepared branch whose decision no database can tell.
    async fn unknown_decision(&self, resource: &str) -> Option<Finding> {
        let is_doubtful = |it: &Arc<Lease>| self.doubt_about(it).is_some();
        self.all().iter().any(is_doubtful).then_some(())?;
        let prepared = self.ask(resource, |it| Some(it.participant.all_prepared())).await.ok()?;
        let (branch, why) = prepared.into_iter().find_map(|branch| {
            let (lease, name) = self.of_run(branch.run)?;
            let is_second = branch.cluster == *self.runs.cluster() && branch.index > 0;
            let (stuck, why) = self.doubt_about(&lease)?;
            let is_stuck = stuck.is_none_or(|stuck| stuck == branch);
            (is_second && is_stuck && lease.may_decide(name)).then_some((branch, why))
        })?;
        let first = BranchId { index: 0, ..branch.clone() };
        Some(Finding {
            level: Level::Warning,
            code: "decision_unknown",
            message: format!("{branch} keeps its locks, because its decision is not known: {why}"),
            cure: format!(
                "bring back the database that decides, with its marker table, and under its name. \
                 If that cannot be, commit the branch by hand if the data there have the mark \
                 {first} or the transaction's changes, and else roll it back"
            ),
        })
    }

    /// Why the decisions of a lease cannot be known, with the branch if only one is affected.
    fn doubt_about(&self, lease: &Lease) -> Option<(Option<BranchId>, String)> {
        match self.missing_decider(lease) {
            Some(name) => Some((None, format!("resource `{name}` is not configured any more"))),
            None => lease.stuck.lock().clone().map(|(branch, why)| (Some(branch), why)),
        }
    }

    /// Warns that `may_decide` has no effect. Otherwise the transactions would only be slower than
    /// their user expects.
    async fn cannot_decide(&self, resource: &Resource) -> Option<Finding> {
        (resource.may_decide && !resource.is_down()).then_some(())?;
        let why = match self.trial_templates(resource).await? {
            Ok(made) if made.decide.is_empty() => {
                "its server hides its identity, or its name has a sign such as `?`".into()
            }
            Err(why) if why.cause == Cause::Request => why.message,
            // The other findings tell of a server that does not answer.
            _ => return None,
        };
        Some(Finding {
            level: Level::Warning,
            code: "cannot_decide",
            message: format!("`may_decide` has no effect, and the node decides: {why}"),
            cure: "remove that cause, or the setting. To create its procedures in PostgreSQL, the \
                   node's user needs CREATE on the schema of the marker table"
                .into(),
        })
    }
}
