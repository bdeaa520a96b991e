//! What a branch does, in a few words, for tables and pictures.

use handfast_wire::{Branch, Call, Message};

use crate::{
    messages::reply_within_ms,
    order::{kind, kind_word},
    span,
};

/// The kind of a branch, as its definition writes it.
pub fn kind_of(branch: &Branch) -> &'static str {
    if branch.wait { "wait" } else { kind_word(kind(branch)) }
}

/// The type of a message, and its destination.
pub fn message_line(Message { kind, to, .. }: &Message) -> String {
    let kind = if kind.is_empty() { "message" } else { kind };
    to.as_ref().map_or_else(|| kind.into(), |to| format!("{kind} → {to}"))
}

/// The method and path of a call, its first statement, or its command.
pub fn line_of(call: &Call) -> String {
    match call.sql.as_deref() {
        Some([only]) => one_line(&only.0),
        Some([first, rest @ ..]) => format!("{} (and {} more)", one_line(&first.0), rest.len()),
        _ => call.message.as_deref().map_or_else(|| call.call.clone(), message_line),
    }
}

/// What a wait waits for; `None` for other branches.
pub fn wait_of(branch: &Branch) -> Option<String> {
    let time = written(&branch.delay, branch.delay_ms).map(|delay| format!("for {delay}"));
    let time = time.or_else(|| branch.until.as_ref().map(|until| format!("until {until}")));
    let signals = Some(branch.signal_names().join(" or ")).filter(|names| !names.is_empty());
    branch.wait.then(|| match (signals, written(&branch.within, branch.within_ms), time) {
        (Some(signal), Some(within), _) => format!("{signal} within {within}"),
        (Some(signal), None, Some(until)) => format!("{signal} {until}"),
        (Some(signal), None, None) => format!("signal {signal}"),
        (None, _, time) => time.unwrap_or_else(|| "check".into()),
    })
}

/// The conditions of a branch, its delay, and what else sets it apart, the most important first.
pub fn notes_of(branch: &Branch) -> Vec<String> {
    let is_delayed = !branch.wait;
    let goes_on = branch.on_timeout == Some(handfast_wire::OnTimeout::Continue);
    let notes = [
        branch.no_return.then(|| "point of no return".into()),
        branch.is_on_abort().then(|| "when aborted".into()),
        branch.only_if.as_ref().map(|test| format!("if {}", one_line(test))),
        branch.for_each.as_ref().map(|list| format!("for each of {}", one_line(list))),
        branch.at_once.filter(|items| *items > 1).map(|items| format!("{items} at once")),
        branch.accept.as_ref().map(|test| format!("accepts {}", one_line(test))),
        branch.continues_on_refusal().then(|| "goes on if refused".into()),
        branch.require.as_ref().map(|require| format!("require {}", one_line(&require.that))),
        written(&branch.delay, branch.delay_ms)
            .filter(|_| is_delayed)
            .map(|it| format!("after {it}")),
        branch.until.as_ref().filter(|_| is_delayed).map(|until| format!("at {until}")),
        written(&branch.reply_within, reply_within_ms(branch))
            .map(|it| format!("reply within {it}")),
        branch.poll.as_ref().map(|_| "polls for its result".into()),
        goes_on.then(|| "goes on at timeout".into()),
    ];
    notes.into_iter().flatten().collect()
}

/// A duration from the one of its two fields that is given.
fn written(text: &Option<String>, ms: Option<u64>) -> Option<String> {
    text.clone().or(ms.map(span))
}

pub(crate) fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
