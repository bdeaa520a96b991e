//! Transactions, sagas, sessions, the outbox and locks.

use std::{collections::BTreeMap, time::Duration};

use handfast_client::{
    Handfast, Message, NotDone, Outcome, Transaction, barrier,
    fence::{self, Fence},
    lock::system::NotGranted,
    wire::{BeginTransaction, BranchKind, RawJson, RunSaga},
};
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    Result,
    actions::Report,
    blocks::Tx,
    command::Command,
    database::{Pools, either, execute},
};

/// How long the suite's sagas may take.
const SAGA: Duration = Duration::from_secs(5);

pub async fn submit(hf: &Handfast, command: &Command) -> Result<String> {
    let begin = BeginTransaction {
        gid: command.gid.clone(),
        input: command.input.clone(),
        branches: command.branches.clone(),
        ..BeginTransaction::default()
    };
    told(&hf.begin(&begin).await?)
}

pub async fn saga(hf: &Handfast, command: &Command) -> Result<String> {
    let (gid, input) = (command.gid.clone(), command.input.clone());
    let run = RunSaga { gid, input, ..RunSaga::default() };
    told(&hf.sagas().run(&command.name, &run, SAGA).await?)
}

pub async fn waiting(hf: &Handfast, command: &Command) -> Result<String> {
    let gid = command.gid.as_deref().ok_or("`gid` is missing")?;
    match command.op.as_str() {
        "start" => {
            let run = command.branches.iter().cloned().fold(hf.transaction(gid), Transaction::with);
            match run.start().await? {
                Outcome::Unknown(run) if run.is_running() => {
                    Ok(json!({ "started": gid }).to_string())
                }
                other => told(&other),
            }
        }
        "wait" => told(&hf.wait(gid, Duration::from_millis(command.wait_ms)).await?),
        "signal" => Ok(json!(hf.signal(gid, &command.name, &command.data).await?).to_string()),
        "cancel_run" => {
            let _outcome = hf.abort(gid, "cancelled").await?;
            Ok(json!({ "cancelled": true }).to_string())
        }
        _ => Ok(json!(hf.cancel(gid, &command.branch).await?).to_string()),
    }
}

pub async fn outbox(hf: &Handfast, pools: &Pools, command: &Command) -> Result<String> {
    let pool = pools.with(&command.database, barrier::schema).await?;
    let message = Message::new(&command.message_type, command.data.read::<Value>()?);
    let message = transaction(hf, command).message("message", &command.resource, message);
    let open = match message.ask(&command.ask.resource, command.ask.call.as_str()).prepare().await {
        Ok(open) => open,
        Err(NotDone::Aborted(abort)) => return told(&Outcome::Aborted(*abort)),
        Err(NotDone::Committed(done)) => return told(&Outcome::Committed(*done)),
        Err(NotDone::Unknown(unknown)) => return told(&Outcome::Unknown(*unknown)),
        Err(NotDone::Error(error)) => return Err(error.into()),
        Err(other) => return Err(other.into()),
    };
    command.stop("opened").await?;
    // After any other error the local outcome is not known here, and the node asks for it.
    let mut report = Report::default();
    let outcome = either!(pool, pool => {
        let mut tx = pool.begin().await?;
        match barrier::mark(open.gid(), &mut tx).await {
            Err(barrier::Error::Marked) => open.submit().await?,
            Err(barrier::Error::Late) => open.abort("too late").await?,
            marked => {
                marked?;
                execute!(tx, &command.sql);
                for action in &command.actions {
                    action.run(Tx::Opener(&open), &mut *tx, &mut report).await;
                }
                command.stop("worked").await?;
                if command.fail {
                    tx.rollback().await?;
                    open.abort("rolled back").await?
                } else {
                    open.submit_after(tx.commit()).await?
                }
            }
        }
    });
    told_of_block(&outcome, None, None, (!command.actions.is_empty()).then_some(report))
}

pub async fn lock(hf: &Handfast, pools: &Pools, command: &Command) -> Result<Value> {
    let pool = pools.with(&command.database, fence::schema).await?;
    let [ttl, wait] = [command.ttl_ms, command.wait_ms].map(Duration::from_millis);
    let lease = match hf.lock(&command.name).ttl(ttl).wait(wait).acquire().await {
        Err(NotGranted::Held(_)) => return Ok(json!({ "error": "lock_held" })),
        Err(NotGranted::Failed(error)) => return Err(error.into()),
        granted => granted?,
    };
    command.stop("held").await?;
    if command.until_lost {
        lease.lost().await;
    }
    let wrote = either!(pool, pool => {
        let mut tx = pool.begin().await?;
        match fence::guard(&Fence::new(&command.name, lease.token()), &mut *tx).await {
            Err(fence::Error::FencedOff(_)) => false,
            guarded => {
                guarded?;
                execute!(tx, &command.sql);
                tx.commit().await?;
                true
            }
        }
    });
    let (token, lost) = (lease.token(), !lease.is_held());
    if !lost {
        lease.release().await?;
    }
    Ok(json!({ "token": token, "lost": lost, "wrote": wrote }))
}

pub fn transaction(hf: &Handfast, command: &Command) -> Transaction {
    let named = command.gid.as_ref().map(|gid| hf.transaction(gid));
    let plain = named.unwrap_or_else(|| hf.new_transaction()).deadline(command.deadline());
    if command.isolation.is_some() { plain.serializable() } else { plain }
}

#[derive(Serialize)]
struct Told<'o> {
    outcome: &'o str,
    gid: &'o str,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<&'o str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outputs: Option<BTreeMap<&'o str, RawJson>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ran: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    runs: Option<u32>,
    #[serde(flatten)]
    report: &'o Option<Report>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    retryable: bool,
}

pub fn told(outcome: &Outcome) -> Result<String> {
    told_of_block(outcome, None, None, None)
}

pub fn told_of_block(
    outcome: &Outcome,
    ran: Option<bool>,
    runs: Option<u32>,
    report: Option<Report>,
) -> Result<String> {
    let retryable = matches!(outcome, Outcome::Aborted(abort) if abort.retryable);
    let report = &report;
    let plain = |outcome, gid| Told {
        outcome,
        gid,
        code: None,
        outputs: None,
        ran,
        runs,
        report,
        retryable,
    };
    let told = match outcome {
        Outcome::Committed(transaction) => {
            let mut outputs = BTreeMap::new();
            for step in transaction.branches.iter().filter(|one| one.kind == BranchKind::Step) {
                outputs.insert(step.name.as_str(), outcome.output(&step.name)?);
            }
            Told { outputs: Some(outputs), ..plain("committed", &transaction.gid) }
        }
        Outcome::Aborted(abort) => {
            Told { code: Some(&abort.code), ..plain("aborted", &abort.transaction.gid) }
        }
        Outcome::Unknown(unknown) => plain("unknown", &unknown.gid),
    };
    Ok(serde_json::to_string(&told)?)
}
