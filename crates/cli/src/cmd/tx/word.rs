//! Commands for one transaction.

use handfast_client::{
    Command, Error, Handfast,
    wire::{
        self, Because, Branch, BranchKind, Call, DryRun, Outcome, Poll, Rerun, Resolve, Responses,
        RetryNow, Transaction, WithoutOutput,
    },
};

use super::{dry_run, show};
use crate::{
    args::{Edit, NewRules},
    cmd::file,
    exit::{Exit, Failure},
    output::Output,
};

/// What a transaction is told, or each of many.
pub enum Word {
    Commit,
    Abort,
    Retry { branch: Option<String>, fresh_key: bool },
    Rerun { branch: Option<String> },
    Edit(Box<Branch>),
    Resolve { branch: Option<String>, outcome: Outcome, step_output: wire::RawJson, anyway: bool },
    Extend(wire::Extend),
}

/// Sends the command, or shows what it would do.
pub async fn tell(
    hf: &Handfast,
    gid: &str,
    word: Word,
    reason: String,
    dry: bool,
    output: &Output,
) -> Result<Exit, Failure> {
    let command = match word {
        Word::Commit => Command::Commit(Because { reason }),
        Word::Abort => Command::Abort(Because { reason }),
        Word::Retry { branch, fresh_key: false } => Command::Retry(RetryNow { branch, reason }),
        Word::Retry { branch, fresh_key: true } => {
            let branch = branch.unwrap_or_default();
            let said = hf.retry_with_fresh_key(gid, &branch, &reason);
            let looked = hf.dry_retry_with_fresh_key(gid, &branch, &reason);
            return say_or_look(dry, said, looked, output).await;
        }
        Word::Rerun { branch } => {
            let rerun = Rerun { branch, reason };
            let (said, looked) = (hf.rerun(gid, &rerun), hf.dry_rerun(gid, &rerun));
            return say_or_look(dry, said, looked, output).await;
        }
        Word::Edit(branch) => Command::Edit(wire::Edit { branch: *branch, reason }.into()),
        Word::Extend(extend) => {
            let (said, looked) = (hf.extend(gid, &extend), hf.dry_extend(gid, &extend));
            return say_or_look(dry, said, looked, output).await;
        }
        Word::Resolve { branch, outcome, step_output, anyway } => {
            let branch = branch.unwrap_or_default();
            let resolve = Resolve { branch, outcome, reason, output: step_output };
            if anyway {
                let said = hf.resolve_anyway(gid, &resolve);
                let looked = hf.dry_resolve_anyway(gid, &resolve);
                return say_or_look(dry, said, looked, output).await;
            }
            Command::Resolve(resolve)
        }
    };
    if dry {
        return dry_run::show(hf, gid, &command, output).await;
    }
    let told = match command {
        Command::Commit(Because { reason }) => {
            let outcome = hf.commit(gid, &reason).await?;
            return Ok(super::tell(hf, outcome, output, Exit::Ok, Exit::No).await);
        }
        Command::Abort(Because { reason }) => {
            let outcome = hf.abort(gid, &reason).await?;
            return Ok(super::tell(hf, outcome, output, Exit::No, Exit::Ok).await);
        }
        Command::Retry(RetryNow { branch: Some(branch), reason }) => {
            hf.retry_branch(gid, &branch, &reason).await?
        }
        Command::Retry(RetryNow { branch: None, reason }) => hf.retry(gid, &reason).await?,
        Command::Resolve(resolve) => hf.resolve(gid, &resolve).await?,
        Command::Edit(edit) => hf.edit(gid, &edit).await?,
    };
    show(&told, output);
    Ok(Exit::Ok)
}

/// Sends a command that is not among [`Command`], or asks what it would do; shows the answer.
pub(super) async fn say_or_look(
    dry: bool,
    said: impl Future<Output = Result<Transaction, Error>>,
    looked: impl Future<Output = Result<DryRun, Error>>,
    output: &Output,
) -> Result<Exit, Failure> {
    if dry {
        return Ok(dry_run::tell(&looked.await?, output));
    }
    show(&said.await?, output);
    Ok(Exit::Ok)
}

/// The branch with its new calls.
pub async fn edited(hf: &Handfast, edit: &Edit) -> Result<Branch, Failure> {
    // Taken for the end of the range, `--until` would edit more transactions than are meant.
    let changed = edit.whom.filter.changed;
    if edit.until.is_some() && changed.since_ms.is_some() && changed.until_ms.is_none() {
        let why = "in `tx edit`, --until is the new time of the branch, and does not end --since";
        let cure = "end the range with --changed-until; `--changed-until 0s` is now";
        return Err(Failure::new(Exit::Usage, why).cure(cure));
    }
    match (&edit.branch_file, &edit.whom.gid) {
        (Some(file), _) => file::parsed(file),
        (None, Some(gid)) => {
            let name = edit.branch.as_deref().unwrap_or_default();
            let branches = hf.get(gid).await?.branches;
            let there =
                branches.into_iter().find(|branch| branch.name == name).ok_or_else(|| {
                    Failure::new(Exit::NotFound, format!("{gid} has no branch {name}"))
                })?;
            with_calls(edit, there.name, there.resource, there.kind)
        }
        (None, None) => {
            let kind = match edit.undo.is_some() || edit.no_undo {
                true => BranchKind::Step,
                false => BranchKind::Deliver,
            };
            let name = edit.in_each.clone().unwrap_or_default();
            with_calls(edit, name, edit.whom.filter.resource.clone().unwrap_or_default(), kind)
        }
    }
}

/// A branch with nothing but the rules that the command line adds.
fn new_rules(rules: &NewRules) -> Branch {
    let joined = |all: &[Responses]| all.iter().cloned().reduce(|all, next| next.over(&all));
    let call = |all: &[Responses]| joined(all).map(|rules| Call::default().responses(rules));
    Branch {
        responses: joined(&rules.response),
        undo: call(&rules.undo_response),
        confirm: call(&rules.confirm_response),
        poll: joined(&rules.poll_response).map(|rules| Poll::until(rules).into()),
        without_output: rules.continue_without_output.then_some(WithoutOutput::Continue),
        ..Branch::default()
    }
}

/// A branch with the calls, conditions and time that the command line gives.
fn with_calls(
    edit: &Edit,
    name: String,
    resource: String,
    kind: BranchKind,
) -> Result<Branch, Failure> {
    let rules = Branch {
        only_if: edit.only_if.clone(),
        require: edit.require.clone().map(|that| wire::Require { that, reason: None }),
        until: edit.until.clone(),
        ..new_rules(&edit.rules)
    };
    if edit.act.is_none() {
        // Only a wait has no resource.
        return Ok(Branch { wait: resource.is_empty(), name, resource, ..rules });
    }
    let usage = |message: String| Failure::new(Exit::Usage, message);
    let call = |call: &String, flag: &str, body: &Option<String>| {
        let body = body.as_ref().map(|body| file::given(flag, body)).transpose()?;
        Ok::<_, Failure>(Call { body, ..Call::from(call.as_str()) })
    };
    let act = edit.act.as_ref().map(|act| call(act, "--body", &edit.body)).transpose()?;
    let undo =
        edit.undo.as_ref().map(|undo| call(undo, "--undo-body", &edit.undo_body)).transpose()?;
    match kind {
        BranchKind::Prepare => {
            let what = format!("branch {name} prepares: it has no do and undo");
            return Err(usage(what).cure("give a reservation's calls with --branch-file"));
        }
        // An edit replaces all calls, so a body that is forgotten here would be lost.
        _ if act.as_ref().is_some_and(|act| act.body.is_none()) && !edit.no_body => {
            let what = format!("the body of branch {name}'s new call is missing");
            let cure = "--body JSON, or --no-body; for a message, --branch-file";
            return Err(usage(what).cure(cure));
        }
        BranchKind::Step if undo.is_none() && !edit.no_undo => {
            let what = format!("branch {name} is a step, and its undo is missing");
            return Err(usage(what).cure("--undo CALL, or --no-undo if it has none"));
        }
        BranchKind::Step | BranchKind::Deliver => {}
    }
    Ok(Branch {
        name,
        resource,
        kind: Some(kind),
        act,
        undo,
        absent_is_undone: edit.absent_is_undone,
        ..rules
    })
}
