//! The subscriptions that bring a broker's messages to flows. A message that they have not read is
//! not missing.

use handfast_node_base::config::{Action, Config, Subscription};
use handfast_runtime::now_ms;
use handfast_wire::FlowDefinition;

use super::{Flows, open::State};

/// A deadline that waits this long for a subscription is shown as the flow's trouble.
const TROUBLE_AFTER_MS: u64 = 10_000;

pub(super) struct Inputs(Vec<Subscription>);

impl Inputs {
    pub fn of(config: &Config) -> Self {
        let is_input =
            |it: &&Subscription| it.broker.is_some() && matches!(it.action, Action::Append { .. });
        Self(config.subscriptions.iter().filter(is_input).cloned().collect())
    }
}

impl Flows {
    /// The time up to which the store has all messages for a flow, and the subscription that has
    /// read no further. `None` if no subscription can bring it any.
    pub(super) fn slowest_input(&self, flow: &FlowDefinition) -> Option<(u64, &str)> {
        let is_named = |kind: &String| handfast_flow::names(flow, kind);
        let all = self.0.inputs.0.iter();
        let its = all.filter(|it| it.types.is_empty() || it.types.iter().any(is_named));
        its.map(|it| (self.0.groups.at_broker(&it.name).read_up_to_ms, it.name.as_str())).min()
    }

    /// Why a deadline has not taken effect, if it has passed long ago.
    pub(super) fn unread_input(&self, state: &State) -> Option<String> {
        let due_ms = state.next_due_ms().filter(|ms| ms + TROUBLE_AFTER_MS < now_ms())?;
        let (read_ms, name) = self.slowest_input(&state.stored.definition)?;
        (read_ms < due_ms).then(|| {
            format!(
                "no run becomes overdue until the subscription `{name}` has read its broker: see \
                 `handfast group show {name}`"
            )
        })
    }
}
