//! Parses the message with which a service replies to a *command*, which is a saga's step that was
//! sent through a broker. The headers name the transaction and the branch, and say whether the step
//! is done or refused. Anything unclear is an error, since a wrong guess could count a step as
//! done. `api/replies.rs` calls this for each message at the broker's destination for replies.

use handfast_brokers::Incoming;
use handfast_wire::{RawJson, ReplyOp, ReplyResult, SendReply};

/// The gid of a reply, and what it says. A body that is no JSON becomes a string.
///
/// # Errors
/// Why it cannot be read. Nothing is guessed, for a step might count as done.
pub(crate) fn read_reply(message: &Incoming) -> Result<(&str, SendReply), String> {
    let header = |name| message.header(name).ok_or_else(|| format!("it has no header `{name}`"));
    let gid = header("Handfast-Transaction")?;
    let branch = header("Handfast-Branch")?.into();
    // A command has the headers of its reply, and would pass for it.
    if message.header("Handfast-Reply-To").is_some() {
        return Err("it has the header `Handfast-Reply-To`, so it is a command".into());
    }
    let op = match &*header("Handfast-Call")?.to_ascii_lowercase() {
        "do" => ReplyOp::Do,
        "undo" => ReplyOp::Undo,
        _ => return Err("`Handfast-Call` is neither `do` nor `undo`".into()),
    };
    let result = match message.header("Handfast-Answer").map(str::to_ascii_lowercase).as_deref() {
        None | Some("done") => ReplyResult::Done,
        Some("refused") => ReplyResult::Refused,
        Some(_) => return Err("`Handfast-Answer` is neither `done` nor `refused`".into()),
    };
    let output = match str::from_utf8(&message.body).map_err(|_| "its body is not UTF-8")?.trim() {
        "" => RawJson::default(),
        text => RawJson::try_from(text.to_owned())
            .or_else(|_| RawJson::of(&text))
            .map_err(|why| why.to_string())?,
    };
    Ok((gid, SendReply { branch, op, result, output, reason: None }))
}
