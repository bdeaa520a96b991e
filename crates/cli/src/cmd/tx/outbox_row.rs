//! The transactions that keep a row of an outbox table.

use handfast_client::{
    Handfast,
    wire::{self, BranchState, BranchView, State, Transaction},
};

use super::word::{self, Word};
use crate::{
    args::Confirm,
    cmd::confirm,
    exit::{Exit, Failure},
    output::Output,
};

/// Resolves the delivery of a transaction that keeps an outbox row.
pub async fn drop_row(
    hf: &Handfast,
    gid: &str,
    reason: String,
    confirm: Confirm,
    output: &Output,
) -> Result<Exit, Failure> {
    let Some(branch) = row_of(&hf.get(gid).await?).map(|branch| branch.name.clone()) else {
        let cure = "`handfast tx ls --state stuck --prefix outbox-row-` lists those that do";
        return Err(Failure::new(Exit::Usage, format!("`{gid}` keeps no outbox row")).cure(cure));
    };
    // The node makes the dry run.
    let asked = Confirm { dry_run: false, yes: confirm.yes || confirm.dry_run };
    confirm::proceeds(asked, async { Ok(((), format!("drop the row {gid}"))) }, output).await?;
    let outcome = wire::Outcome::Committed;
    let word = Word::Resolve {
        branch: Some(branch),
        outcome,
        step_output: wire::RawJson::default(),
        anyway: true,
    };
    word::tell(hf, gid, word, reason, confirm.dry_run, output).await
}

/// The delivery of a transaction that keeps an outbox row.
fn row_of(t: &Transaction) -> Option<&BranchView> {
    let is_row =
        |b: &&BranchView| b.calls.first().is_some_and(|it| it.call.starts_with("OUTBOX /"));
    t.branches.first().filter(is_row)
}

/// For an outbox row without effect. Its transaction commits all the same.
pub(super) fn verdict(t: &Transaction) -> Option<&'static str> {
    let state = row_of(t).filter(|_| t.state == State::Committed)?.state;
    match t.labels.get("result").map(String::as_str) {
        _ if state == BranchState::Resolved => {
            Some("The row had no effect: an operator dropped it.")
        }
        Some("dropped") => Some("The row had no effect: its wait drops unused signals."),
        Some("too_late") => Some("The row had no effect: the cancellation came too late."),
        _ => None,
    }
}
