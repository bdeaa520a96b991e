//! Keeps a token within its own flows.
//!
//! A flow keeps the prefixes of the token that first stored it, and reads only these streams.
//! Otherwise its runs and its action would show the events of others.

use std::sync::Arc;

use handfast_node_base::{platform::scope::Scope, problem::Problem};
use handfast_wire::FlowDefinition;

use super::{Flows, action, definitions::Stored, open::Followed};

/// Leaves room in a gid for the number of a try, and more than 64 bits of its hash.
const GID_BYTES_MAX: usize = 56;

impl Stored {
    /// Whether the flow gets the events of a stream.
    pub(super) fn reads(&self, stream: &str) -> bool {
        self.prefixes.as_ref().is_none_or(|all| all.iter().any(|one| stream.starts_with(one)))
    }

    /// The gid of an action, which the flow's team must be able to look up.
    pub(super) fn gid(&self, plain: &str) -> String {
        match self.prefixes.iter().flatten().next() {
            Some(prefix) => prefix.chars().chain(plain.chars()).take(GID_BYTES_MAX).collect(),
            None => plain.into(),
        }
    }
}

impl Flows {
    /// The flows that are in a token's scope.
    pub fn within(&self, scope: &Scope) -> Self {
        Self(Arc::clone(&self.0), scope.clone())
    }

    /// Whether the token could have stored this flow.
    pub(super) fn sees(&self, flow: &Followed) -> bool {
        let (scope, state) = (&self.1, flow.state.lock());
        let Stored { definition, prefixes, .. } = &state.stored;
        let has_streams = match prefixes {
            Some(all) => all.iter().all(|prefix| scope.has_name(prefix)),
            None => scope.prefixes().is_none(),
        };
        let has_action = definition.on_overdue.as_ref().is_none_or(|action| {
            action.resource.as_ref().is_none_or(|resource| scope.has_resource(resource))
                && action.run.as_ref().is_none_or(|saga| scope.has_saga(saga, []))
        });
        scope.has_name(&flow.name) && has_streams && has_action
    }

    pub(super) fn seen(&self) -> Vec<Arc<Followed>> {
        self.all().into_iter().filter(|flow| self.sees(flow)).collect()
    }

    /// Checks that the token could do by itself what the flow does for an overdue run.
    pub(super) fn check_action(&self, definition: &FlowDefinition) -> Result<(), Problem> {
        let Some(on_overdue) = definition.on_overdue.as_ref().filter(|_| !self.1.is_all()) else {
            return Ok(());
        };
        if let Some(saga) = &on_overdue.run {
            self.0.sagas.check_run(&self.1, "on_overdue.run", saga)?;
        }
        action::delivery(on_overdue).map_or(Ok(()), |branch| self.1.check_branch(&branch))
    }
}
