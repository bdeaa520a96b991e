//! Flows: follows choreographies in the event store, and acts when an event is missing.
//!
//! Each flow has a `follower` that gives the store's events to its runs. The runs and the
//! follower's position are in one log, which is made when the first flow is applied.

mod action;
mod definitions;
mod follower;
mod held;
mod inputs;
mod machine;
mod open;
mod runs;
mod scope;
mod status;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use handfast_log::LogError;
use handfast_node_base::{
    config::Config,
    platform::{context::Context, refusal_after_restore::Hold, scope::Scope},
    problem::{Problem, codes},
};
use handfast_node_coordinator::Transactions;
use handfast_node_features::events::{Events, Groups};
use handfast_storage::LogName;
use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, family::Family};
use tokio_util::sync::CancellationToken;

use self::{open::Followed, runs::Runs};
use crate::sagas::Definitions;

/// The flows of a node. Cheap to clone.
#[derive(Clone)]
pub struct Flows(Arc<Shared>, Scope);

struct Shared {
    context: Context,
    transactions: Transactions,
    sagas: Definitions,
    events: Events,
    groups: Groups,
    inputs: inputs::Inputs,
    /// How long runs that have ended are kept.
    retention: Duration,
    repeats_max: u32,
    /// Empty while the node has never had a flow.
    runs: OnceLock<Runs>,
    followed: Mutex<BTreeMap<String, Arc<Followed>>>,
    /// Held while a definition is stored or removed.
    changing: Arc<tokio::sync::Mutex<()>>,
    stopping: CancellationToken,
    /// By flow and by what happened.
    counts: Family<[(&'static str, String); 2], Counter>,
}

impl Flows {
    /// Loads the flows. They go on when the node may act. Blocks.
    pub(crate) fn open(
        context: &Context,
        config: &Config,
        (transactions, sagas, events, groups): (&Transactions, &Definitions, &Events, &Groups),
    ) -> Result<Self, LogError> {
        let shared = Shared {
            context: context.clone(),
            transactions: transactions.clone(),
            sagas: sagas.clone(),
            events: events.clone(),
            groups: groups.clone(),
            inputs: inputs::Inputs::of(config),
            retention: Duration::from_millis(config.retention_ms),
            repeats_max: config.loops_repeats_max,
            runs: OnceLock::new(),
            followed: Mutex::default(),
            changing: Arc::default(),
            stopping: CancellationToken::new(),
            counts: Family::default(),
        };
        let flows = Self(Arc::new(shared), Scope::ALL);
        // Before the runs: those without a flow are removed.
        let stored = definitions::load(&*context.storage)?;
        let all: Vec<_> = stored.into_iter().map(|stored| flows.add(stored)).collect();
        if !all.is_empty() || context.storage.reader(LogName::Flows).is_some() {
            flows.open_runs()?;
        }
        for flow in all {
            flows.follow(flow, true);
        }
        Ok(flows)
    }

    /// Reads no more events, and starts no more actions.
    pub(crate) fn end_followers(&self) {
        self.0.stopping.cancel();
    }

    /// Closes the log. All goes on after the next start.
    pub(crate) async fn stop(&self) {
        self.end_followers();
        // The first flow may be opening the log just now.
        let _changing = self.0.changing.lock().await;
        if let Some(runs) = self.0.runs.get() {
            runs.reader.close();
            runs.machines.stop().await;
        }
    }

    pub(crate) fn hold(&self) -> Option<&Hold> {
        self.0.runs.get().map(|runs| &runs.hold)
    }

    /// Whether an event that a run waits for may be among data that was lost.
    fn is_on_hold(&self) -> bool {
        let holds = [self.hold(), self.0.transactions.coordinator().loss().hold()];
        holds.into_iter().flatten().any(Hold::is_on)
    }

    fn runs(&self) -> &Runs {
        self.0.runs.get().expect("the log is opened before a flow is used")
    }

    fn all(&self) -> Vec<Arc<Followed>> {
        self.0.followed.lock().values().cloned().collect()
    }

    fn get(&self, name: &str) -> Option<Arc<Followed>> {
        self.0.followed.lock().get(name).cloned()
    }

    fn find(&self, name: &str) -> Result<Arc<Followed>, Problem> {
        self.1.check_name("name", name)?;
        let missing = || Problem::new(&codes::NO_SUCH_FLOW, format!("no flow is called {name:?}"));
        self.get(name).filter(|flow| self.sees(flow)).ok_or_else(missing)
    }

    fn count(&self, flow: &Followed, what: &str) {
        self.0.counts.get_or_create(&[("flow", flow.name.clone()), ("what", what.into())]).inc();
    }

    /// Runs a task of a flow, from when the node may act until the flow is deleted.
    fn spawn(&self, flow: &Followed, task: impl Future<Output = ()> + Send + 'static) {
        let (ownership, ended) = (self.0.context.ownership.clone(), flow.ended.clone());
        self.0.context.tasks.spawn(async move {
            let task = async {
                ownership.until_active().await;
                task.await;
            };
            ended.run_until_cancelled(task).await;
        });
    }
}
