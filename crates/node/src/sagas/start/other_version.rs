//! Finds the run that a start with a commit repeats, if that run has another version.
//!
//! Code that declares a saga names its version in each start, and sends the defaults of that
//! version. So after a deployment, the same start has other content. An SDK whose own request is
//! refused asks again with the version of the run. A delivered start has no caller that could.

use handfast_node_base::problem::Problem;
use handfast_wire as wire;
use serde_json::{Value as Json, json};

use super::{Start, StartOrigin};
use crate::sagas::{
    Definitions,
    restart::{input_of, saga_of},
};

impl Definitions {
    /// The version of the gid's run, if it is not the start's, and both have the same saga and
    /// input. It reads the log, so any node can do it.
    pub(super) async fn version_of_repeated_run(
        &self,
        start: &Start,
        request: &wire::RunSaga,
    ) -> Result<Option<u32>, Problem> {
        let StartOrigin::Commit(terms) = &start.origin else { return Ok(None) };
        let is_valid = |gid: &&str| handfast_core::id::check_name(gid).is_ok();
        let Some(gid) = request.gid.as_deref().filter(is_valid) else { return Ok(None) };
        let run = self.transactions.coordinator().api().stored_run(gid).await?;
        let Some(run) = run.filter(|run| !run.is_erased()) else { return Ok(None) };
        let Ok((saga, version)) = saga_of(&run) else { return Ok(None) };
        let resources = run.branches.iter().map(|branch| branch.resource.as_str());
        if saga != start.saga
            || version == terms.version
            || !start.scope.has_transaction(gid, run.saga(), resources)
        {
            return Ok(None);
        }
        let stored = input_of(&run)?;
        let sent = request.input.clone().unwrap_or_else(|| json!({}));
        let this = self.clone();
        let saga = start.saga.clone();
        let gid = gid.to_owned();
        let versions = [version, terms.version];
        let compare = move || {
            let with_defaults = |input: Json| {
                versions.iter().fold(input, |input, version| {
                    this.input_with_defaults(&saga, *version, &gid, &input).unwrap_or(input)
                })
            };
            with_defaults(stored) == with_defaults(sent)
        };
        let is_same = self.aside(compare, "the input could not be compared").await?;
        Ok(is_same.then_some(version))
    }
}
