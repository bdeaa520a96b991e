//! Operators' commands for held actions: those that may have run in the period that the log has
//! lost.
//!
//! The hold is not stored. An action is held whenever it would begin a transaction although its
//! deadline is in that period, so a restart holds the remaining actions again.

use std::{collections::BTreeMap, sync::Arc};

use handfast_flow::Action;
use handfast_node_base::problem::{Problem, codes};

use super::{Flows, machine::Input, open::Followed};

/// Why a held action does not begin.
pub(super) const WHY: &str = "it may have run before the loss, and the log lacks its transaction. \
    If it has run, use `handfast flow skip`; if not, `handfast flow retry`";

impl Flows {
    /// Lets the held action of a run begin, or all those of a flow. `by` is the operator.
    ///
    /// # Errors
    /// There is no such flow, or no such action is held.
    pub async fn retry_actions(
        &self,
        name: &str,
        correlationid: Option<&str>,
        by: &str,
    ) -> Result<(), Problem> {
        self.0.context.ownership.check_confirmed().await?;
        let flow = self.find(name)?;
        let held = take_held(&flow, correlationid)?;
        let count = held.len();
        tracing::warn!(flow = name, correlationid, count, by, "an operator retried held actions");
        for (run, action) in held {
            flow.state.lock().released.insert(Arc::clone(&run));
            self.act(Arc::clone(&flow), run, action);
        }
        Ok(())
    }

    /// Drops the held action of a run, or all those of a flow. `by` is the operator.
    ///
    /// # Errors
    /// There is no such flow, or no such action is held.
    pub async fn skip_actions(
        &self,
        name: &str,
        correlationid: Option<&str>,
        by: &str,
    ) -> Result<(), Problem> {
        self.0.context.ownership.check_confirmed().await?;
        let flow = self.find(name)?;
        let held = take_held(&flow, correlationid)?;
        let count = held.len();
        tracing::warn!(flow = name, correlationid, count, by, "an operator skipped held actions");
        let machines = &self.runs().machines;
        for run in held.keys() {
            machines.tell(run, Input::Run(handfast_flow::Input::Acted { error: None }));
        }
        // Waits for a turn, so that the caller's next look shows it.
        machines.visit(|_| ()).await?;
        Ok(())
    }
}

fn take_held(
    flow: &Followed,
    correlationid: Option<&str>,
) -> Result<BTreeMap<Arc<str>, Box<Action>>, Problem> {
    let mut state = flow.state.lock();
    let held = match correlationid {
        Some(id) => BTreeMap::from_iter(state.held.remove_entry(&flow.stream(id))),
        None => std::mem::take(&mut state.held),
    };
    if held.is_empty() {
        let whose = correlationid.map_or("the flow".into(), |id| format!("the run for {id:?}"));
        let detail = format!("{whose} has no action that is held");
        let cure = "Only an action that may have run before a loss is held, from `loss resume` on: \
                    see `flow show`.";
        return Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure));
    }
    Ok(held)
}
