//! Tells of a version's open runs, and of the open transactions that may still start it, wherever
//! that version would otherwise seem unused.

use std::collections::BTreeMap;

use handfast_client::{
    Handfast,
    wire::{self, SagaLine},
};
use serde::Serialize;

use crate::output::{Output, clean};

/// The pending starts of one saga, or of one version of it.
#[derive(Default, Serialize)]
pub struct PendingStarts {
    #[serde(rename = "pending_starts", skip_serializing_if = "Vec::is_empty")]
    versions: Vec<wire::PendingStarts>,
    /// How many runs of each version are open. Those that are queued have done nothing yet.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    open_runs: BTreeMap<u32, u64>,
    /// What is missing from the count.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unchecked: Vec<String>,
}

/// The plan of `saga rm`.
#[derive(Serialize)]
pub struct Removal {
    #[serde(flatten)]
    pub saga: SagaLine,
    #[serde(flatten)]
    pub starts: PendingStarts,
}

impl PendingStarts {
    /// Asks the node. The count only adds a warning to a command, so its failure fails nothing.
    pub async fn count(hf: &Handfast, saga: &str, version: Option<u32>) -> Self {
        match hf.sagas().runs(saga).await {
            Ok(mut counts) => {
                let is_wanted = |other: u32| version.is_none_or(|wanted| wanted == other);
                counts.pending_starts.retain(|it| is_wanted(it.version));
                let open = counts.versions.iter().filter(|it| it.open > 0 && is_wanted(it.version));
                let open_runs = open.map(|it| (it.version, it.open)).collect();
                Self { versions: counts.pending_starts, open_runs, unchecked: counts.unchecked }
            }
            // A saga that the caller cannot see has no starts for it.
            Err(error) if error.problem().is_some_and(|it| matches!(it.status, 403 | 404)) => {
                Self::default()
            }
            Err(error) => {
                Self { unchecked: vec![format!("pending starts: {error}")], ..Self::default() }
            }
        }
    }

    /// One warning for each version, which ends with `consequence`, and one for each gap.
    pub fn warnings(&self, saga: &str, consequence: &str) -> Vec<String> {
        let versions = self.versions.iter().map(|it| format!("{}; {consequence}", line(saga, it)));
        let gaps = self.unchecked.iter().map(|what| format!("not counted: {}", clean(what)));
        versions.chain(gaps).collect()
    }

    /// One warning for each version that has open runs.
    fn of_open_runs(&self, saga: &str) -> impl Iterator<Item = String> {
        self.open_runs.iter().map(move |(version, count)| {
            format!(
                "{saga}@{version} has open runs ({count}), which go on, and begin if they are \
                 queued; `handfast tx abort --saga {saga}@{version}` cancels them"
            )
        })
    }

    /// Prints the warnings of a removal, apart from its result.
    pub fn warn_after_removal(&self, saga: &str, consequence: &str, output: &Output) {
        self.of_open_runs(saga).for_each(|warning| output.talk(&format!("warning: {warning}")));
        self.warn(saga, consequence, output);
    }

    /// A removal to confirm, followed by its warnings.
    pub fn after_action(&self, action: String, saga: &str, consequence: &str) -> String {
        let warnings =
            Vec::from_iter(self.of_open_runs(saga).chain(self.warnings(saga, consequence)));
        match warnings.as_slice() {
            [] => action,
            warnings => format!("{action} [{}]", warnings.join("] [")),
        }
    }

    /// Prints the warnings, apart from the command's result.
    pub fn warn(&self, saga: &str, consequence: &str, output: &Output) {
        for warning in self.warnings(saga, consequence) {
            output.talk(&format!("warning: {warning}"));
        }
    }
}

/// Such as `2 open transactions may still start shipping@1 (order-1, order-2)`.
pub fn line(saga: &str, starts: &wire::PendingStarts) -> String {
    let wire::SomeRuns { count, gids } = &starts.transactions;
    let noun = if *count == 1 { "transaction" } else { "transactions" };
    let more = if *count > gids.len() as u64 { ", …" } else { "" };
    let examples = match gids.is_empty() {
        true => String::new(),
        false => format!(" ({}{more})", clean(&gids.join(", "))),
    };
    format!("{count} open {noun} may still start {saga}@{}{examples}", starts.version)
}
