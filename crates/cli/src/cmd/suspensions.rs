//! `suspend` and `resume` of `handfast saga` and `handfast resource`.

use std::fmt::Write as _;

use handfast_client::{
    Handfast,
    wire::{Suspension, SuspensionRequest},
};

use super::status::quoted;
use crate::{
    exit::{Exit, Failure},
    output::{Output, clean, span},
};

pub async fn suspend(
    hf: &Handfast,
    mut request: SuspensionRequest,
    reason: &str,
    output: &Output,
) -> Result<Exit, Failure> {
    request.reason = reason.into();
    let failed = |error| Failure::of_change(error, "the calls are suspended", "handfast status");
    let suspension = hf.suspend_calls(&request).await.map_err(failed)?;
    output.data(&suspension, |suspension| {
        let going_on = match suspension.resource {
            Some(_) => "Branches that prepare, commits and rollbacks go on",
            None => "Undos go on",
        };
        format!(
            "{} is suspended: its calls wait. {going_on}, and so do deadlines.\n  To end that: {}",
            subject(suspension),
            resume_command(suspension)
        )
    });
    Ok(Exit::Ok)
}

pub async fn resume(
    hf: &Handfast,
    mut request: SuspensionRequest,
    reason: &str,
    output: &Output,
) -> Result<Exit, Failure> {
    request.reason = reason.into();
    let failed = |error| Failure::of_change(error, "the calls are resumed", "handfast status");
    let ended = hf.resume_calls(&request).await.map_err(failed)?;
    output.data(&ended, |ended| match &ended[..] {
        [] => "it was not suspended".into(),
        _ => {
            Vec::from_iter(ended.iter().map(|it| format!("{} is resumed", subject(it)))).join("\n")
        }
    });
    Ok(Exit::Ok)
}

/// The part of `handfast status` about suspensions; empty if there is none.
pub fn lines(suspensions: &[Suspension], now_ms: u64) -> String {
    let mut text = String::new();
    for suspension in suspensions {
        let age = span(now_ms.saturating_sub(suspension.since_ms));
        let _ = writeln!(text, "\nSUSPENDED: {}, for {age}", subject(suspension));
        if !suspension.reason.is_empty() {
            let _ = writeln!(text, "    {}", clean(&suspension.reason));
        }
        let _ = writeln!(text, "    to end it: {}", resume_command(suspension));
    }
    text
}

fn subject(Suspension { saga, step, resource, .. }: &Suspension) -> String {
    clean(&match (saga, step) {
        (Some(saga), Some(step)) => format!("the step {step} of the saga {saga}"),
        (Some(saga), None) => format!("the saga {saga}"),
        (None, _) => format!("the resource {}", resource.as_deref().unwrap_or_default()),
    })
}

fn resume_command(Suspension { saga, step, resource, .. }: &Suspension) -> String {
    let step = step.as_ref().map(|step| format!(" --step {}", quoted(step))).unwrap_or_default();
    clean(&match saga {
        Some(saga) => format!("handfast saga resume {}{step}", quoted(saga)),
        None => {
            format!("handfast resource resume {}", quoted(resource.as_deref().unwrap_or_default()))
        }
    })
}
