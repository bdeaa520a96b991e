//! Keeps the last progress report of each projection, and computes its lag for the API and the
//! metrics.
//!
//! A projection is a user's program that builds a read model from events, and it reports its
//! position here. The reports are also saved in a document, so that a projection that has died is
//! still listed after a restart of the node.

use std::{ops::ControlFlow, sync::Arc};

use handfast_core::id::check_name;
use handfast_events::{NodeStore, query::Filter};
use handfast_log::Documents;
use handfast_node_base::{
    platform::{context::Context, scope::Scope},
    problem::{Problem, codes},
};
use handfast_runtime::now_ms;
use handfast_storage::Collection;
use handfast_wire::{ProjectionList, ProjectionProgress, ProjectionState};
use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::events::{Closed, Events, reading::gaps::Gaps};

const REPORTS_MAX: usize = 1_000;
const ERROR_BYTES_MAX: usize = 1_024;
/// How often the document is written if only positions change.
const SAVE_EVERY_MS: u64 = 5_000;

/// The projections that have reported to a node. Cheap to clone.
#[derive(Clone)]
pub struct Projections {
    events: Events,
    documents: Arc<dyn Documents>,
    reports: Arc<Mutex<Reports>>,
}

struct Reports {
    /// By name and version.
    all: Vec<Report>,
    saved_at_ms: u64,
}

#[derive(Clone, Deserialize, Serialize)]
struct Report {
    name: String,
    at_ms: u64,
    progress: ProjectionProgress,
}

impl Projections {
    /// Reads the last reports. If they cannot be read, the list fills again as projections report.
    /// Blocks.
    pub fn open(context: &Context, events: Events) -> Self {
        let documents = context.storage.documents(Collection::State);
        let saved = documents.get(Collection::PROJECTIONS).ok().flatten().unwrap_or_default();
        let all = serde_json::from_slice(&saved).unwrap_or_default();
        Self { events, documents, reports: Arc::new(Mutex::new(Reports { all, saved_at_ms: 0 })) }
    }

    /// The projections whose names are in a token's scope.
    pub fn within(&self, scope: &Scope) -> Self {
        Self { events: self.events.within(scope), ..self.clone() }
    }

    /// Notes the progress of a projection. A version that is live replaces those before it.
    ///
    /// # Errors
    /// The name is wrong, or too many projections are listed.
    pub async fn report(
        &self,
        name: String,
        mut progress: ProjectionProgress,
    ) -> Result<(), Problem> {
        self.events.scope().check_name("name", &name)?;
        self.events.check_active().await?;
        check_name(&name)
            .map_err(|why| Problem::new(&codes::BAD_EVENTS, format!("the name: {why}")))?;
        if let Some(error) = &mut progress.error {
            error.truncate(error.floor_char_boundary(ERROR_BYTES_MAX));
        }
        let mut reports = self.reports.lock().await;
        let new = Report { name, at_ms: now_ms(), progress };
        let is_due = new.at_ms.abs_diff(reports.saved_at_ms) >= SAVE_EVERY_MS;
        let all = &mut reports.all;
        if all.iter().any(|other| other.replaces(&new)) {
            return Ok(());
        }
        let mut is_changed = all.extract_if(.., |old| new.replaces(old)).count() > 0;
        match all.binary_search_by(|old| old.key().cmp(&new.key())) {
            Ok(index) => all[index] = new,
            Err(_) if all.len() >= REPORTS_MAX => {
                let detail = format!("{REPORTS_MAX} projections are listed, which is the limit");
                let cure = "Remove old ones with `handfast projection rm`.";
                return Err(Problem::new(&codes::BAD_EVENTS, detail).cure(cure));
            }
            Err(index) => {
                all.insert(index, new);
                is_changed = true;
            }
        }
        if is_changed || is_due {
            self.save(&mut reports).await;
        }
        Ok(())
    }

    /// Removes a projection from the list, until it reports again.
    ///
    /// # Errors
    /// It is not listed.
    pub async fn remove(&self, name: &str) -> Result<(), Problem> {
        self.events.scope().check_name("name", name)?;
        self.events.check_active().await?;
        let mut reports = self.reports.lock().await;
        if reports.all.extract_if(.., |report| report.name == name).count() == 0 {
            return Err(Problem::new(
                &codes::NO_SUCH_PROJECTION,
                format!("`{name}` is not listed"),
            ));
        }
        self.save(&mut reports).await;
        Ok(())
    }

    async fn save(&self, reports: &mut Reports) {
        reports.saved_at_ms = now_ms();
        let text = serde_json::to_vec(&reports.all).expect("its keys are texts");
        let documents = Arc::clone(&self.documents);
        let write = move || documents.put(Collection::PROJECTIONS, &text);
        if let Some(Err(error)) = self.events.tasks().blocking(write).await {
            tracing::warn!(%error, "the list of projections was not saved");
        }
    }

    /// The projections, with how far they are behind.
    ///
    /// # Errors
    /// The node must not act, or is stopping.
    pub async fn list(&self) -> Result<ProjectionList, Problem> {
        self.events.check_active().await?;
        Ok(ProjectionList { projections: self.states().await? })
    }

    /// The state of each projection in the scope.
    pub async fn states(&self) -> Result<Vec<ProjectionState>, Closed> {
        let mut all = self.reports.lock().await.all.clone();
        all.retain(|report| self.events.scope().has_name(&report.name));
        let all = all.into_iter();
        let gaps = self.events.gaps().clone();
        self.events.with_store(move |store| all.map(|it| it.state(store, &gaps)).collect()).await
    }

    /// Adds the metrics.
    pub async fn register(&self, metrics: &mut Registry) {
        let all = self.states().await.unwrap_or_default();
        let mut add = |name: &str, help: &str, value: fn(&ProjectionState) -> u64| {
            let family = Family::<[(&str, String); 2], Gauge>::default();
            for one in &all {
                let version = one.progress.version.to_string();
                let labels = [("projection", one.name.clone()), ("version", version)];
                family.get_or_create(&labels).set(value(one).try_into().unwrap_or(i64::MAX));
            }
            metrics.register(format!("projection_{name}"), help, family);
        };
        add("position", "Position that a projection has reported", |one| one.progress.position);
        add("lag", "Events of the store after a projection's position", |one| one.lag);
        add("lag_seconds", "Age of the first of these events", |one| one.lag_ms / 1_000);
        add("silent_seconds", "Time since a projection's last report", |one| one.silent_ms / 1_000);
        add("live", "Whether readers see this version", |one| one.progress.live.into());
        add("failing", "Whether it reports an error", |one| one.progress.error.is_some().into());
    }
}

impl Report {
    fn key(&self) -> (&str, u32) {
        (&self.name, self.progress.version)
    }

    fn replaces(&self, other: &Self) -> bool {
        self.progress.live && self.name == other.name && self.key() > other.key()
    }

    fn state(self, store: &dyn NodeStore, gaps: &Gaps) -> ProjectionState {
        let Self { name, at_ms, progress } = self;
        let now = now_ms();
        let lag = gaps.events_between(progress.position, store.last_position());
        let mut lag_ms = 0;
        if lag > 0 {
            // If the event is damaged, the projection reports that.
            let _ = store.read(progress.position, &Filter::default(), 1, &mut |event| {
                lag_ms = now.saturating_sub(event.at_ms);
                ControlFlow::Break(())
            });
        }
        ProjectionState { name, progress, silent_ms: now.saturating_sub(at_ms), lag, lag_ms }
    }
}
