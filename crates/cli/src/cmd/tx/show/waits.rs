//! Waits, conditions and the point of no return.

use handfast_client::wire::{
    BranchKind, BranchState, BranchView, Skipped, Transaction, Waiting, WaitingFor, When,
};

use super::{soon, was};
use crate::output::{clean, utc};

/// Whether it does nothing but wait for signals, times or replies.
pub fn only_waits(t: &Transaction) -> bool {
    use BranchState::{InDoubt, Stuck, Working};
    let is_busy = |b: &BranchView| matches!(b.state, InDoubt | Stuck | Working);
    !t.waiting.is_empty() && !t.branches.iter().any(is_busy)
}

/// What is waited for, and until when: `signal payment, times out in 5 min 0 s`.
pub fn awaited(waiting: &Waiting, now_ms: u64) -> String {
    let (what, ends) = match waiting.what {
        WaitingFor::Signal => (format!("signal {}", signals(waiting)), "times out"),
        WaitingFor::Reply => ("reply".into(), "times out"),
        WaitingFor::Time => ("time".into(), "due"),
    };
    let until = waiting.until_ms.map(|at| format!(", {ends} {}", soon(at, now_ms)));
    clean(&(what + &until.unwrap_or_default()))
}

fn signals(waiting: &Waiting) -> String {
    match &waiting.signals[..] {
        [] => waiting.signal.clone().unwrap_or_default(),
        names => names.join(" or "),
    }
}

/// The state of a branch, where the API's word would mislead: in a run with waits or conditions,
/// `waiting` and `skipped` each have two meanings.
pub fn state(t: &Transaction, b: &BranchView, now_ms: u64) -> Option<String> {
    if let Some(waiting) = &b.waiting {
        return Some(format!("waits for {}", awaited(waiting, now_ms)));
    }
    let has_rules = |b: &BranchView| b.wait || b.only_if.is_some() || b.waiting.is_some();
    let is_cause = t.reason.as_ref().is_some_and(|it| it.branch.as_ref() == Some(&b.name));
    let word = match (b.state, b.skipped) {
        (_, Some(Skipped::Cancelled)) => "cancelled",
        _ if b.skipped.is_some() || !t.branches.iter().any(has_rules) => return None,
        (BranchState::Waiting, _) => "to come",
        _ if b.wait && is_cause && t.reason.as_ref()?.code == "wait_timeout" => "timed out",
        (BranchState::Skipped, _) if was(t, b, "waits") => "given up",
        (BranchState::Skipped, _) => "not begun",
        _ => return None,
    };
    Some(word.into())
}

/// What ends the wait of a branch, with the command for it.
pub fn next(gid: &str, b: &BranchView, now_ms: u64) -> Option<String> {
    let (name, waiting) = (&b.name, b.waiting.as_ref()?);
    let when = waiting.until_ms.map(|at| format!("{} ({})", soon(at, now_ms), utc(at)));
    let timeout = when.as_ref().map(|when| format!(", and times out {when}")).unwrap_or_default();
    let when = when.unwrap_or_default();
    Some(match waiting.what {
        WaitingFor::Signal => {
            let signal = clean(waiting.signal.as_deref().unwrap_or_default());
            format!(
                "branch {name} waits for the signal {}{timeout}; `handfast tx signal {gid} \
                 {signal}` sends it.",
                clean(&signals(waiting))
            )
        }
        WaitingFor::Reply => {
            format!("branch {name} waits for the reply of {}{timeout}.", b.resource)
        }
        WaitingFor::Time if b.kind == BranchKind::Deliver => format!(
            "branch {name} is delivered {when}; `handfast tx cancel {gid} {name}` cancels it."
        ),
        WaitingFor::Time => format!("branch {name} ends its wait {when}."),
    })
}

/// The conditions of the branches and the point of no return, if there are any.
pub fn terms(t: &Transaction) -> String {
    let of_branch = |b: &BranchView| {
        let was_false = if b.skipped == Some(Skipped::If) { " (it was false)" } else { "" };
        let terms = [
            b.only_if.as_ref().map(|it| format!("only if {it}{was_false}")),
            b.require.as_ref().map(|it| format!("requires {it}")),
            b.no_return.then(|| "the point of no return".into()),
            b.accept.as_ref().map(|it| format!("accepts a signal if {it}")),
            b.for_each.as_ref().map(|it| format!("for each of {it}")),
            (b.when == Some(When::Aborted)).then(|| "only after an abort".into()),
            b.refusal.as_ref().map(|it| format!("refused, and the run went on: {}", it.message)),
        ];
        let lines = terms.into_iter().flatten();
        lines.map(|term| format!("  {}: {}\n", b.name, clean(&term))).collect::<String>()
    };
    let lines: String = t.branches.iter().map(of_branch).collect();
    if lines.is_empty() { lines } else { format!("\nConditions:\n{lines}") }
}
