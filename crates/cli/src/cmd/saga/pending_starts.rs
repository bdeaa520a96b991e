//! Tells of the open transactions that may still start a version, wherever that version would
//! otherwise seem unused.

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
        match hf.sagas().count_runs(saga).await {
            Ok(mut counts) => {
                counts
                    .pending_starts
                    .retain(|it| version.is_none_or(|wanted| wanted == it.version));
                Self { versions: counts.pending_starts, unchecked: counts.unchecked }
            }
            // A saga that the caller cannot see has no starts for it.
            Err(error) if error.problem().is_some_and(|it| matches!(it.status, 403 | 404)) => {
                Self::default()
            }
            Err(error) => {
                Self { versions: Vec::new(), unchecked: vec![format!("pending starts: {error}")] }
            }
        }
    }

    /// One warning for each version, which ends with `consequence`, and one for each gap.
    pub fn warnings(&self, saga: &str, consequence: &str) -> Vec<String> {
        let versions = self.versions.iter().map(|it| format!("{}; {consequence}", line(saga, it)));
        let gaps = self.unchecked.iter().map(|what| format!("not counted: {}", clean(what)));
        versions.chain(gaps).collect()
    }

    /// An action to confirm, followed by the warnings.
    pub fn after_action(&self, action: String, saga: &str, consequence: &str) -> String {
        match self.warnings(saga, consequence).as_slice() {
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
