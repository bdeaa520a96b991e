//! The branches that are functions in workers. Their exceptions have a stack after the first line.

use handfast_client::wire::{BranchView, Transaction};
pub use handfast_saga::functions::is_function;

use crate::output::clean;

/// The part of a branch's answer that belongs into a line or a table, and the stack after it. The
/// answer of a service is all of the first kind.
pub fn split_answer<'a>(b: &BranchView, answer: &'a str) -> (&'a str, &'a str) {
    answer.split_once('\n').filter(|_| is_function(b)).unwrap_or((answer, ""))
}

/// The same for the reason of an abort, which may quote the answer of any branch.
pub fn split_reason<'a>(t: &Transaction, reason: &'a str) -> (&'a str, &'a str) {
    t.branches.iter().find(|b| is_function(b)).map_or((reason, ""), |b| split_answer(b, reason))
}

/// Each line has a mark, so that none can pass for a line of the page.
pub fn stack_lines(stack: &str) -> String {
    stack.lines().map(|line| format!("    | {}\n", clean(&line.replace('\t', "    ")))).collect()
}

/// The last exception of a branch that is tried again, with its stack.
pub fn last_exception(b: &BranchView) -> Option<String> {
    let (head, stack) = split_answer(b, b.last_answer.as_ref()?);
    (!stack.is_empty()).then(|| {
        format!("  The last exception of {}: {}\n{}", b.name, clean(head), stack_lines(stack))
    })
}
