//! Checks *session* branches, whose SQL the application runs in its own database connection, as in
//! XA. The node never sees their statements, so it checks only the name, and that the transaction
//! is open and the resource supports sessions. `Rules::begin` calls this module for the sessions
//! that a transaction opens with, and the API for those that are added later.

use handfast_core::{transaction::Branch, work::Work};
use handfast_node_base::{
    config::BranchContent,
    problem::{Problem, codes},
};
use handfast_wire::{self as wire, BeginTransaction};

use super::Rules;
use crate::model::requests::Present;

impl Rules {
    /// Checks a session branch that is added to an open transaction. `takes_sessions` says whether
    /// its resource supports sessions.
    pub(crate) fn add_session(
        &self,
        present: &Present,
        wire::SessionBranch { name, resource, .. }: wire::SessionBranch,
        takes_sessions: bool,
    ) -> Result<Branch, Problem> {
        let has_ask = present.plan.terms.ask.is_some();
        let branch = self.session(name, resource, takes_sessions, has_ask)?;
        let at = present.position(&branch.name).unwrap_or(present.branches.len());
        let planned = self.planned(present, at, &branch, Work::session())?;
        Ok(Branch { name: branch.name, resource: branch.resource, planned })
    }

    /// Puts the request's `sessions` behind its branches.
    pub(super) fn append_sessions(&self, request: &mut BeginTransaction) -> Result<(), Problem> {
        for (name, resource) in &request.sessions {
            if !request.open {
                let problem = Problem::new(&codes::WRONG_SHAPE, "`sessions` needs `open`");
                return Err(problem.cure("Add `\"open\": true`."));
            }
            let is_database = matches!(self.resources.get(resource), Some(BranchContent::Sql(_)));
            let resource = resource.clone();
            let has_ask = request.ask.is_some();
            let session = self.session(name.clone(), resource, is_database, has_ask);
            request.branches.push(session.map_err(|problem| problem.branch(name))?);
        }
        Ok(())
    }

    /// A session as the other branches see it: SQL without statements.
    fn session(
        &self,
        name: String,
        resource: String,
        takes_sessions: bool,
        has_ask: bool,
    ) -> Result<wire::Branch, Problem> {
        self.check_name("a branch name", &name)?;
        if !self.resources.contains_key(&resource) {
            return Err(self.unknown_resource(&resource));
        }
        if !takes_sessions {
            let detail = format!(
                "`kind` is `session`, but the `resource` `{resource}` does not support sessions"
            );
            let cure = "Name a resource that is PostgreSQL, MariaDB or MySQL.";
            return Err(Problem::new(&codes::WRONG_WORK, detail).cure(cure));
        }
        if has_ask {
            let detail = "`kind` is `session`, and the transaction has `ask`, which goes with \
                          steps and deliveries only";
            let cure = "Leave `ask` out: deliveries are made if the session commits.";
            return Err(Problem::new(&codes::BAD_ASK, detail).cure(cure));
        }
        Ok(wire::Branch { name, resource, sql: Some(Vec::new()), ..Default::default() })
    }
}
