//! The definitions of flows: one document for each.

use std::sync::Arc;

use handfast_flow::Rules;
use handfast_log::LogError;
use handfast_node_base::{
    platform::partition_host::NotAsked,
    problem::{Problem, codes},
};
use handfast_node_coordinator::Rejected;
use handfast_runtime::now_ms;
use handfast_storage::{Collection, Storage};
use handfast_wire::{self as wire, FindingLevel, FlowDefinition};
use serde::{Deserialize, Serialize};

use super::{Flows, action, machine::Input, open::Followed};
use crate::sagas::found;

/// Most flows. Each reads all events.
const FLOWS_MAX: usize = 100;

/// The document of a flow.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Stored {
    pub definition: FlowDefinition,
    /// Tells the flow from a deleted one of the same name, whose runs may still be in the log.
    pub id: String,
    /// The position after which it began to read.
    pub after: u64,
    pub updated_at_ms: u64,
    /// It reads only the streams with these prefixes. They never change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefixes: Option<Vec<String>>,
}

/// Reads all documents. Blocks.
pub(super) fn load(storage: &dyn Storage) -> Result<Vec<Stored>, LogError> {
    let (documents, mut all) = (storage.documents(Collection::Flows), Vec::new());
    // Other names are what interrupted writes have left.
    for name in documents.names("", 10 * FLOWS_MAX)?.iter().filter(|it| it.ends_with(".json")) {
        let Some(text) = documents.get(name)? else { continue };
        let damaged =
            |what: String| LogError::Damaged { file: format!("flows/{name}").into(), what };
        let stored: Stored = serde_json::from_slice(&text).map_err(|it| damaged(it.to_string()))?;
        if *name != document(&stored.definition.flow) {
            return Err(damaged("it holds another flow".into()));
        }
        all.push(stored);
    }
    Ok(all)
}

fn document(name: &str) -> String {
    format!("{name}.json")
}

impl Flows {
    /// Checks and stores the flow `name`. A flow that exists goes on where it is, and its runs keep
    /// the definition that they began with.
    ///
    /// # Errors
    /// It is not stored. After `not_written`, it may be.
    pub async fn apply(
        &self,
        name: &str,
        definition: FlowDefinition,
        how: wire::ApplyFlow,
    ) -> Result<wire::Flow, Problem> {
        self.1.check_name("name", name)?;
        self.0.context.ownership.check_confirmed().await?;
        self.check_action(&definition)?;
        self.check(name, &definition)?;
        let after = after(how.start.as_deref(), self.0.events.last_position()?)?;
        let flow = self.change(move |flows| flows.keep(definition, after)).await?;
        self.view(&flow)
    }

    /// Deletes a flow and its runs. Transactions that they have begun go on. `by` is the operator.
    ///
    /// # Errors
    /// It is not deleted. After `not_written`, it may be.
    pub async fn delete(&self, name: &str, by: &str) -> Result<(), Problem> {
        self.0.context.ownership.check_confirmed().await?;
        let wanted = name.to_owned();
        self.change(move |flows| flows.remove(&wanted)).await?;
        tracing::warn!(flow = name, by, "an operator deleted a flow");
        Ok(())
    }

    fn check(&self, name: &str, definition: &FlowDefinition) -> Result<(), Problem> {
        if definition.flow != name {
            let detail = format!("the path says {name:?}, the definition {:?}", definition.flow);
            return Err(Problem::new(&codes::BAD_FLOW, detail));
        }
        let mut errors = handfast_flow::lint(definition);
        errors.retain(|finding| finding.level == FindingLevel::Error);
        if !errors.is_empty() {
            return Err(found(&codes::BAD_FLOW, &errors));
        }
        let Some(branch) = definition.on_overdue.as_ref().and_then(action::delivery) else {
            return Ok(());
        };
        let (name, branches) = (name.into(), vec![branch]);
        let saga = wire::SagaDefinition { name, version: 1, branches, ..Default::default() };
        self.0.transactions.rules().check_definition(&saga).map_err(|problem| {
            let wire::Problem { detail, cure, .. } = problem.wire();
            Problem::new(&codes::BAD_FLOW, format!("`on_overdue`: {detail}")).cure(cure)
        })
    }

    /// Runs one change at a time, to its end also if the caller leaves.
    async fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&Self) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let (context, flows) = (&self.0.context, self.clone());
        let done = async {
            let changing = Arc::clone(&self.0.changing).lock_owned().await;
            if self.0.stopping.is_cancelled() {
                return Err(Rejected::Stopping.into());
            }
            let done = context.tasks.blocking(move || {
                let _changing = changing;
                change(&flows)
            });
            done.await.ok_or(NotAsked::Unknown)?
        };
        context.ownership.unless_down(done).await.ok_or(NotAsked::Unknown)?
    }

    /// Stores a definition. Blocks.
    fn keep(&self, definition: FlowDefinition, after: u64) -> Result<Arc<Followed>, Problem> {
        let (there, updated_at_ms) = (self.get(&definition.flow), now_ms());
        let stored = match &there {
            Some(flow) if !self.sees(flow) => {
                let detail =
                    "`name`: a flow with this name reads or acts outside the token's scope";
                let cure = "Use another name, or have that flow deleted.";
                return Err(Problem::new(&codes::OUT_OF_SCOPE, detail).cure(cure));
            }
            Some(flow) if flow.state.lock().stored.definition == definition => {
                return Ok(Arc::clone(flow));
            }
            Some(flow) => Stored { definition, updated_at_ms, ..flow.state.lock().stored.clone() },
            None if self.all().len() >= FLOWS_MAX => {
                let detail = format!("there are {FLOWS_MAX} flows, which is the limit");
                return Err(Problem::new(&codes::FLOWS_FULL, detail));
            }
            None => {
                // The last bytes of a UUID are random.
                let id = format!("{:08x}", uuid::Uuid::now_v7().as_u64_pair().1 & 0xffff_ffff);
                let prefixes = self.1.prefixes().map(<[_]>::to_vec);
                Stored { definition, id, after, updated_at_ms, prefixes }
            }
        };
        self.open_runs().map_err(|error| not_written(&error))?;
        let text = serde_json::to_vec_pretty(&stored).expect("text keys only");
        let documents = self.0.context.storage.documents(Collection::Flows);
        documents.put(&document(&stored.definition.flow), &text).map_err(|it| not_written(&it))?;
        let Some(flow) = there else {
            let flow = self.add(stored);
            self.follow(Arc::clone(&flow), false);
            return Ok(flow);
        };
        let mut state = flow.state.lock();
        state.rules = Rules::new(stored.definition.clone(), self.0.repeats_max);
        state.stored = stored;
        drop(state);
        self.announce();
        Ok(flow)
    }

    /// Removes a definition. Blocks.
    fn remove(&self, name: &str) -> Result<(), Problem> {
        let flow = self.find(name)?;
        let documents = self.0.context.storage.documents(Collection::Flows);
        documents.remove(&document(name)).map_err(|error| not_written(&error))?;
        flow.ended.cancel();
        self.0.followed.lock().remove(name);
        self.announce();
        self.forget_counts(name);
        // Its first record may not be in the log yet.
        self.runs().machines.tell(&flow.key, Input::Remove);
        self.sweep(false);
        Ok(())
    }

    pub(super) fn add(&self, stored: Stored) -> Arc<Followed> {
        let flow = Followed::new(stored, self.0.repeats_max, self.0.stopping.child_token());
        let flow = Arc::new(flow);
        self.0.followed.lock().insert(flow.name.clone(), Arc::clone(&flow));
        self.announce();
        flow
    }

    /// Tells groups the types whose loops they stop, brokers the destinations to check, and sagas
    /// their users.
    fn announce(&self) {
        let mut types = std::collections::BTreeSet::new();
        let mut sagas = Vec::new();
        for flow in self.all() {
            let rules = flow.state.lock().rules.clone();
            // Types are shared, so a team's flow must not park the events of others.
            if flow.state.lock().stored.prefixes.is_none() {
                types
                    .extend(handfast_flow::types(rules.definition()).into_iter().map(String::from));
            }
            let saga = rules.definition().on_overdue.as_ref().and_then(|it| it.run.clone());
            sagas.extend(saga.map(|saga| (flow.name.clone(), saga)));
            if let Some(branch) = rules.definition().on_overdue.as_ref().and_then(action::delivery)
            {
                let to = branch.message.and_then(|it| handfast_wire::template::constant(&it.to?));
                let participants = self.0.transactions.coordinator().participants();
                participants.name_destinations(&branch.resource, to);
            }
        }
        self.0.groups.set_flow_types(types);
        self.0.sagas.set_users("flow", sagas);
    }
}

/// The position after which a new flow reads. `last` is that of the store's last event.
fn after(start: Option<&str>, last: u64) -> Result<u64, Problem> {
    let position = match start {
        None | Some("end") => return Ok(last),
        Some("start") => return Ok(0),
        Some(position) => position.parse::<u64>().ok(),
    };
    let next = last + 1;
    position.filter(|it| (1..=next).contains(it)).map(|it| it - 1).ok_or_else(|| {
        let detail = format!("`start` must be `start`, `end`, or a position from 1 to {next}");
        Problem::new(&codes::BAD_QUERY, detail)
    })
}

fn not_written(error: &LogError) -> Problem {
    tracing::error!(%error, "a flow was not written");
    Problem::new(&codes::NOT_WRITTEN, "whether the flow is changed is not known")
}
