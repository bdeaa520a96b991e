//! Messages: that of a delivery, and the commands of a step at a broker.

use handfast_wire::{Branch, BranchKind, Call, Message, MessageFormat};

use crate::{
    fields::{Fault, calls},
    headers::check_header_names,
    order::kind,
};

/// How long the reply to a command is waited for, if the step does not say it.
const REPLY_WITHIN_MS: u64 = 30_000;

/// The messages of a branch, each with its field: `message`, `do` or `undo`.
pub fn messages_of(branch: &Branch) -> impl Iterator<Item = (&'static str, &Message)> {
    let commands =
        calls(branch).filter_map(|(field, call)| Some((field, call.message.as_deref()?)));
    branch.message.iter().map(|message| ("message", message)).chain(commands)
}

/// How long a step waits for a later reply; `None` if it takes none.
pub fn reply_within_ms(branch: &Branch) -> Option<u64> {
    let is_command = branch.act.as_ref().is_some_and(|call| call.message.is_some());
    branch.reply_within_ms.or(is_command.then_some(REPLY_WITHIN_MS))
}

/// Checks that the headers and data of each message fit its format.
pub(crate) fn check_formats(branch: &Branch) -> Result<(), Fault> {
    let wrong = |detail: String, cure: &str| Err(Fault::new("bad_branch", branch, detail, cure));
    for (field, message) in messages_of(branch) {
        let format = message.format.unwrap_or_default();
        if let Err(why) = check_header_names(message.headers.keys(), format) {
            return wrong(format!("`headers` of `{field}`: {why}"), "Rename or remove it.");
        }
        if format == MessageFormat::Plain && message.data.is_none() {
            let cure = "Give `data`, which is all of the body.";
            return wrong(format!("`{field}` has the format `plain`, and no `data`"), cure);
        }
    }
    Ok(())
}

/// Checks that commands are the `do` and `undo` of a step, and have a destination.
pub(crate) fn check_commands(branch: &Branch) -> Result<(), Fault> {
    let wrong = |detail: String, cure: &str| Err(Fault::new("bad_branch", branch, detail, cure));
    for (field, Call { call, headers, body, sql, message, .. }) in calls(branch) {
        let Some(message) = message else { continue };
        if kind(branch) != BranchKind::Step || !matches!(field, "do" | "undo") {
            let cure = "Use `kind: step`; or `kind: deliver` with `message` on the branch itself.";
            return wrong(format!("`{field}` has a `message`: only steps send commands"), cure);
        }
        if !call.is_empty() || !headers.is_empty() || body.is_some() || sql.is_some() {
            let cure = "A broker takes `message` alone; its content goes into `data`.";
            return wrong(format!("`{field}` has both `message` and other parts"), cure);
        }
        if message.to.is_none() || message.path.is_some() {
            let cure = "Name the topic, subject or queue in `to`. Only services have `path`.";
            return wrong(format!("`{field}.message` needs `to`, and no `path`"), cure);
        }
    }
    match (&branch.act, &branch.undo) {
        (Some(act), Some(undo)) if act.message.is_some() != undo.message.is_some() => wrong(
            "only one of `do` and `undo` has `message`".into(),
            "Both go to the same resource: write both as messages.",
        ),
        _ => Ok(()),
    }
}
