//! Waits, conditions and the point of no return.

use handfast_client::wire::{
    BranchKind, BranchState, BranchView, Skipped, Transaction, Waiting, WaitingFor,
};

use super::soon;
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
        WaitingFor::Signal => {
            (format!("signal {}", waiting.signal.as_deref().unwrap_or_default()), "times out")
        }
        WaitingFor::Reply => ("reply".into(), "times out"),
        WaitingFor::Time => ("time".into(), "due"),
    };
    let until = waiting.until_ms.map(|at| format!(", {ends} {}", soon(at, now_ms)));
    clean(&(what + &until.unwrap_or_default()))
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
                "branch {name} waits for the signal {signal}{timeout}; `handfast tx signal {gid} \
                 {signal}` sends it."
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
        ];
        let lines = terms.into_iter().flatten();
        lines.map(|term| format!("  {}: {}\n", b.name, clean(&term))).collect::<String>()
    };
    let lines: String = t.branches.iter().map(of_branch).collect();
    if lines.is_empty() { lines } else { format!("\nConditions:\n{lines}") }
}
