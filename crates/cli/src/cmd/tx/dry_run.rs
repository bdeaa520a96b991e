//! Dry runs: the node reports what a command would do.

use std::fmt::Write as _;

use handfast_client::{
    Command, Handfast,
    wire::{Branch, BranchKind, Call, CallView, DryRun, Transaction},
};

use super::show::call_lines;
use crate::{
    exit::{Exit, Failure},
    output::{Output, clean},
};

pub async fn show(
    hf: &Handfast,
    gid: &str,
    command: &Command,
    output: &Output,
) -> Result<Exit, Failure> {
    let dry = hf.dry_run(gid, command).await?;
    if let Command::Edit(edit) = command {
        output.talk(&edited(&edit.branch, &hf.get(gid).await?));
    }
    Ok(tell(&dry, output))
}

pub fn tell(dry: &DryRun, output: &Output) -> Exit {
    output.data(dry, text);
    output.talk("nothing was done");
    Exit::Ok
}

/// The present calls of an edited branch, and the new ones.
fn edited(branch: &Branch, t: &Transaction) -> String {
    let lines = |calls: &[CallView]| {
        call_lines(calls).map(|call| format!("\n  {}", clean(&call))).collect::<String>()
    };
    let name = &branch.name;
    let there = t.branches.iter().find(|there| there.name == *name);
    let before = there.map(|there| format!("Branch {name} calls:{}\n", lines(&there.calls)));
    let calls = calls(branch);
    let wanted = format!("From now on branch {name} would call:{}", lines(&calls));
    let mut parts = Vec::new();
    if !calls.is_empty() {
        parts.push(before.unwrap_or_default() + &wanted);
    }
    let require = branch.require.as_ref().map(|require| &require.that);
    for (field, text) in
        [("if", branch.only_if.as_ref()), ("require", require), ("until", branch.until.as_ref())]
    {
        parts.extend(text.map(|text| format!("Its `{field}` would be: {}", clean(text))));
    }
    parts.join("\n")
}

/// A branch's calls, in the form in which the node returns them.
fn calls(branch: &Branch) -> Vec<CallView> {
    let act = if branch.kind == Some(BranchKind::Deliver) { "deliver" } else { "do" };
    let calls = [
        (act, &branch.act),
        ("undo", &branch.undo),
        ("try", &branch.attempt),
        ("confirm", &branch.confirm),
        ("cancel", &branch.cancel),
    ];
    let view = |(verb, call): (&str, &Option<Call>)| {
        let Call { call, headers, body, sql, message, responses } = call.as_ref()?;
        let (headers, body) = (headers.keys().cloned().collect(), body.clone());
        let own = verb == act || verb == "try";
        Some(CallView {
            verb: verb.into(),
            call: message
                .as_ref()
                .map_or_else(|| call.clone(), |it| format!("message {}", it.kind)),
            headers,
            body,
            sql: sql.iter().flatten().map(|statement| statement.0.clone()).collect(),
            responses: responses.as_deref().or(branch.responses.as_ref().filter(|_| own)).cloned(),
            ..CallView::default()
        })
    };
    let message = branch.message.iter().map(|message| CallView {
        verb: act.into(),
        call: format!("message {}", message.kind),
        ..CallView::default()
    });
    calls.into_iter().filter_map(view).chain(message).collect()
}

fn text(dry: &DryRun) -> String {
    let DryRun { warning, records, effects, later, .. } = dry;
    let mut text = warning.iter().map(|warning| clean(warning) + "\n").collect::<String>();
    for (head, lines) in
        [("It would be recorded:", records), ("Then at once:", effects), ("And later:", later)]
    {
        if !lines.is_empty() {
            let _ = writeln!(text, "{head}");
            lines.iter().for_each(|line| {
                let _ = writeln!(text, "  {}", clean(line));
            });
        }
    }
    if text.is_empty() { "Nothing would happen.".into() } else { text }
}
