//! The last report of each projection. They are also in a file, so that a projection that has died
//! is still listed after a restart of the node.

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use handfast_wire::{ProjectionProgress, ProjectionState};
use handfast_events::{Engine, Store as _, query::Filter};
use handfast_runtime::now_ms;
use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;
use tokio::{sync::Mutex, task::spawn_blocking};

use crate::{
    events::{Closed, Events, flow},
    problem::{Problem, codes},
};

const FILE: &str = "projections.json";
const REPORTS_MAX: usize = 1_000;
const ERROR_BYTES_MAX: usize = 1_024;
/// How often the file is written if only positions change.
const SAVE_EVERY_MS: u64 = 5_000;

/// The projections that have reported to a node.
pub(crate) struct Projections {
    data_dir: PathBuf,
    reports: Mutex<Reports>,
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
    /// Without a file that can be read, the list fills again as projections report.
    pub(crate) fn open(data_dir: &Path) -> Self {
        let file = fs::read(data_dir.join(FILE)).unwrap_or_default();
        let all = serde_json::from_slice(&file).unwrap_or_default();
        Self { data_dir: data_dir.into(), reports: Mutex::new(Reports { all, saved_at_ms: 0 }) }
    }

    pub(super) async fn report(
        &self,
        name: String,
        mut progress: ProjectionProgress,
    ) -> Result<(), Problem> {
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

    /// False if it was not listed.
    pub(super) async fn remove(&self, name: &str) -> bool {
        let mut reports = self.reports.lock().await;
        let removed = reports.all.extract_if(.., |report| report.name == name).count();
        self.save(&mut reports).await;
        removed > 0
    }

    async fn save(&self, reports: &mut Reports) {
        reports.saved_at_ms = now_ms();
        let (dir, text) = (self.data_dir.clone(), serde_json::to_vec(&reports.all));
        let write = move || {
            let mut new = NamedTempFile::new_in(&dir)?;
            new.write_all(&text?)?;
            io::Result::Ok(new.persist(dir.join(FILE))?)
        };
        if let Ok(Err(error)) = spawn_blocking(write).await {
            tracing::warn!(%error, "the list of projections was not saved");
        }
    }

    pub(super) async fn list(&self, events: &Events) -> Result<Vec<ProjectionState>, Closed> {
        let all = self.reports.lock().await.all.clone();
        events.read(|store| all.into_iter().map(|report| report.state(store)).collect()).await
    }

    /// Adds the metrics.
    pub(crate) async fn register(&self, events: &Events, metrics: &mut Registry) {
        let all = self.list(events).await.unwrap_or_default();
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

    fn state(self, store: &Engine) -> ProjectionState {
        let (Self { name, at_ms, progress }, now) = (self, now_ms());
        let (lag, mut lag_ms) = (store.last_position().saturating_sub(progress.position), 0);
        if lag > 0 {
            // If the event is damaged, the projection reports that.
            let _ = store.read(progress.position, &Filter::default(), 1, &mut |event| {
                lag_ms = now.saturating_sub(event.at_ms);
                flow(false)
            });
        }
        ProjectionState { name, progress, silent_ms: now.saturating_sub(at_ms), lag, lag_ms }
    }
}
