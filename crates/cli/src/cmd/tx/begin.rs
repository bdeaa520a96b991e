//! `handfast tx begin`.

use std::{path::Path, time::Duration};

use handfast_client::{
    Handfast, Outcome,
    wire::{self, BeginTransaction, TransactionIsolation},
};
use tokio::time::{Instant, timeout_at};

use super::{show, tell, tell_started, tell_taken};
use crate::{
    args::{Level, Wait, WaitFor},
    cmd::file,
    exit::{Exit, Failure},
    output::Output,
};

/// The request in the file, with the flags in place of its fields.
pub fn request(
    file: &Path,
    gid: Option<String>,
    isolation: Option<Level>,
) -> Result<BeginTransaction, Failure> {
    let mut request: BeginTransaction = file::parsed(file)?;
    request.gid = gid.or(request.gid);
    request.isolation = isolation.map(Into::into).or(request.isolation);
    Ok(request)
}

pub async fn run(
    hf: &Handfast,
    mut begin: BeginTransaction,
    Wait { wait }: Wait,
    output: &Output,
) -> Result<Exit, Failure> {
    begin.wait = match wait {
        Some(WaitFor::AtMost(Duration::ZERO)) => Some(wire::Wait::None),
        Some(_) => Some(wire::Wait::Outcome),
        None => begin.wait,
    };
    let outcome = match wait {
        Some(WaitFor::AtMost(limit)) if !limit.is_zero() => {
            within(hf, begin.clone(), limit).await?
        }
        _ => hf.begin(&begin).await?,
    };
    // A snapshot read is not recorded: its answer is all that there is.
    if is_snapshot(&begin)
        && let Some(answered) = outcome.transaction()
    {
        output.data(answered, show::snapshot);
        return Ok(if outcome.is_committed() { Exit::Ok } else { Exit::No });
    }
    let is_held = matches!(&outcome, Outcome::Unknown(unknown) if unknown.is_held());
    Ok(if is_held || begin.open {
        tell_taken(hf, outcome, output).await
    } else if begin.wait == Some(wire::Wait::None) {
        tell_started(hf, outcome, output).await
    } else {
        tell(hf, outcome, output, Exit::Ok, Exit::No).await
    })
}

/// Begins a transaction, and waits for at most `limit`. If the time is over first, the user must
/// know the gid. So without one, the node is asked to respond at once, and then polled.
async fn within(
    hf: &Handfast,
    mut begin: BeginTransaction,
    limit: Duration,
) -> Result<Outcome, Failure> {
    let deadline = Instant::now() + limit;
    let outcome = if begin.gid.is_none() && !is_snapshot(&begin) {
        let json = serde_json::to_string(&begin).expect("text keys only");
        if begin.hold || json.contains(r#""returns":true"#) {
            let why = "with `hold` or `returns`, a duration for --wait needs a gid";
            return Err(Failure::new(Exit::Usage, why).cure("add --gid, or use --wait alone"));
        }
        begin.wait = Some(wire::Wait::None);
        hf.begin(&begin).await?
    } else {
        timeout_at(deadline, hf.begin(&begin)).await.map_err(|_| {
            let cure = match begin.gid.as_ref().filter(|_| !is_snapshot(&begin)) {
                Some(gid) => format!("handfast tx show {gid}"),
                None => "a longer --wait".into(),
            };
            Failure::new(Exit::Unknown, "the outcome is not known: --wait is over").cure(cure)
        })??
    };
    match outcome {
        Outcome::Unknown(unknown) if !unknown.is_held() && !begin.open && !is_snapshot(&begin) => {
            // It has begun, or may have: a failure to read it must not look like a refusal.
            let left = deadline.saturating_duration_since(Instant::now());
            let waited = hf.wait(&unknown.gid, left).await;
            Ok(waited.unwrap_or(Outcome::Unknown(unknown)))
        }
        outcome => Ok(outcome),
    }
}

fn is_snapshot(begin: &BeginTransaction) -> bool {
    begin.isolation == Some(TransactionIsolation::Snapshot)
}
