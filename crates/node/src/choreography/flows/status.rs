//! How the flows are doing: for requests, the overview and metrics.

use std::sync::Arc;

use handfast_node_base::problem::Problem;
use handfast_runtime::NotTaken;
use handfast_wire::{self as wire, ConcernKind, FindingLevel, FlowState};
use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};

use super::{
    Flows, held,
    open::{Followed, State, correlationid},
};

/// How many runs a concern names.
const EXAMPLES: usize = 3;
/// What is counted besides the states that runs reach.
const COUNTED: [&str; 3] = ["action_done", "action_failed", "event_left_out"];

impl Flows {
    /// All flows, sorted by name.
    ///
    /// # Errors
    /// The node must not act.
    pub async fn list(&self) -> Result<wire::FlowList, Problem> {
        self.check_counted().await?;
        let flows = self.seen().iter().map(|flow| self.view(flow)).collect::<Result<_, _>>()?;
        Ok(wire::FlowList { flows })
    }

    /// A flow.
    ///
    /// # Errors
    /// There is none, or the node must not act.
    pub async fn show(&self, name: &str) -> Result<wire::Flow, Problem> {
        self.check_counted().await?;
        self.view(&*self.find(name)?)
    }

    /// Checks that the node may answer. Right after the start, waits until the runs are counted.
    async fn check_counted(&self) -> Result<(), Problem> {
        self.0.context.ownership.check_confirmed().await?;
        let Some(runs) = self.0.runs.get() else { return Ok(()) };
        let loaded = self.0.stopping.run_until_cancelled(runs.loaded.cancelled());
        let loaded = self.0.context.ownership.unless_down(loaded).await.ok_or(NotTaken::Full)?;
        Ok(loaded.ok_or(NotTaken::Stopped)?)
    }

    pub(super) fn view(&self, flow: &Followed) -> Result<wire::Flow, Problem> {
        let (last, state) = (self.0.events.last_position()?, flow.state.lock());
        let mut view = wire::Flow {
            name: flow.name.clone(),
            definition: state.stored.definition.clone(),
            updated_at_ms: state.stored.updated_at_ms,
            behind: self.0.events.gaps().events_between(state.read_to, last),
            open: open(&state),
            trouble: self.trouble(&state),
            warnings: Vec::new(),
        };
        drop(state);
        view.warnings = handfast_flow::lint(&view.definition);
        let saga = view.definition.on_overdue.as_ref().and_then(|it| it.run.as_deref());
        view.warnings.extend(saga.filter(|saga| !self.0.sagas.has(saga)).map(no_such_saga));
        Ok(view)
    }

    /// Why the flow as a whole does not go on.
    fn blocker(&self, state: &State) -> Option<String> {
        let held = self.is_on_hold().then(|| {
            "the node is on hold after a loss, so no run becomes overdue: see `handfast loss \
             status`"
                .into()
        });
        state.trouble.clone().or(held).or_else(|| self.unread_input(state))
    }

    fn trouble(&self, state: &State) -> Option<String> {
        self.blocker(state).or_else(|| {
            if let Some(run) = state.held.keys().next() {
                let (first, count) = (correlationid(run), state.held.len());
                let why = held::WHY;
                return Some(format!("the action for {first:?} is held ({count} in all): {why}"));
            }
            let (run, why) = state.failing.first_key_value()?;
            Some(format!("the action for {:?} fails: {why}", correlationid(run)))
        })
    }

    /// Whether open runs are still being loaded, so that the concerns may lack some.
    pub(crate) fn is_loading(&self) -> bool {
        self.0.runs.get().is_some_and(|runs| !runs.loaded.is_cancelled())
    }

    /// What needs a person.
    pub(crate) fn concerns(&self) -> Vec<wire::Concern> {
        let mut concerns = Vec::new();
        for flow in self.seen() {
            let state = flow.state.lock();
            let concern = |kind, error: &str, count: usize, examples| wire::Concern {
                flow: Some(flow.name.clone()),
                examples,
                ..wire::Concern::new(kind, error, count as u64)
            };
            if let Some(why) = self.trouble(&state) {
                let failing = examples(state.held.keys().chain(state.failing.keys()));
                let blocked = concern(ConcernKind::FlowBlocked, &why, 1, failing);
                concerns.push(wire::Concern {
                    action_fails: self.blocker(&state).is_none(),
                    ..blocked
                });
            }
            for (kind, error, runs) in [
                (ConcernKind::OverdueRuns, "an event has not come in time", &state.overdue),
                (ConcernKind::LoopingRuns, "a chain of causes repeats", &state.looping),
            ] {
                if !runs.is_empty() {
                    concerns.push(concern(kind, error, runs.len(), examples(runs.iter())));
                }
            }
        }
        concerns
    }

    /// Adds the metrics.
    pub(crate) fn register(&self, metrics: &mut Registry) {
        let (all, Ok(last)) = (self.all(), self.0.events.last_position()) else { return };
        if all.is_empty() {
            return;
        }
        let runs = Family::<[(&str, String); 2], Gauge>::default();
        let [behind, blocked] = <[Family<[(&str, String); 1], Gauge>; 2]>::default();
        let number = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
        for flow in all {
            let (state, of) = (flow.state.lock(), ("flow", flow.name.clone()));
            let wire::OpenRuns { running, overdue, looping } = open(&state);
            for (name, count) in [("running", running), ("overdue", overdue), ("looping", looping)]
            {
                runs.get_or_create(&[of.clone(), ("state", name.into())]).set(number(count));
            }
            let of = [of];
            behind
                .get_or_create(&of)
                .set(number(self.0.events.gaps().events_between(state.read_to, last)));
            blocked.get_or_create(&of).set(self.trouble(&state).is_some().into());
        }
        metrics.register("flow_runs", "Runs of a flow that have not ended", runs);
        metrics.register("flow_behind", "Events of the store that a flow has not read", behind);
        metrics.register("flow_blocked", "Whether a flow or its action cannot go on", blocked);
        metrics.register("flow_changes", "What happened to runs of a flow", self.0.counts.clone());
    }

    pub(super) fn forget_counts(&self, name: &str) {
        for what in FlowState::ALL.map(FlowState::name).into_iter().chain(COUNTED) {
            self.0.counts.remove(&[("flow", name.into()), ("what", what.into())]);
        }
    }
}

fn open(state: &State) -> wire::OpenRuns {
    let (overdue, looping) = (state.overdue.len() as u64, state.looping.len() as u64);
    wire::OpenRuns { running: state.running, overdue, looping }
}

fn examples<'a>(runs: impl Iterator<Item = &'a Arc<str>>) -> Vec<String> {
    runs.take(EXAMPLES).map(|run| correlationid(run)).collect()
}

/// Only a warning, so that flows and sagas can be applied in any order.
fn no_such_saga(saga: &str) -> wire::SagaFinding {
    wire::SagaFinding {
        level: FindingLevel::Warning,
        code: "no_such_saga".into(),
        branch: None,
        message: format!("`on_overdue` runs the saga {saga:?}, which is not stored"),
        better: "Store it with `handfast saga apply`. Until then, the action fails.".into(),
    }
}
