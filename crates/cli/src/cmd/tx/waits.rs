//! Commands that end a wait: a signal, a reply, a cancellation, and a new time.

use chrono::{DateTime, SecondsFormat};
use handfast_client::{
    Error, Handfast,
    wire::{
        RawJson, Receipt, ReceiptStatus, ReplyOp, ReplyResult, Reschedule, SendReply, whole_ms,
    },
};

use super::word::say_or_look;
use crate::{
    args::{self, Reply},
    cmd::file,
    exit::{Exit, Failure},
    output::Output,
};

pub async fn signal(
    hf: &Handfast,
    (gid, name): (&str, &str),
    data: Option<&str>,
    output: &Output,
) -> Result<Exit, Failure> {
    let data = json("--data", data)?;
    tell("signal", hf.signal(gid, name, &data).await, output)
}

pub async fn reply(hf: &Handfast, args: Reply, output: &Output) -> Result<Exit, Failure> {
    let reply = SendReply {
        output: json("--output", args.output.as_deref())?,
        branch: args.branch,
        op: if args.undo { ReplyOp::Undo } else { ReplyOp::Do },
        result: if args.refused { ReplyResult::Refused } else { ReplyResult::Done },
        reason: args.reason,
    };
    tell("reply", hf.reply(&args.gid, &reply).await, output)
}

pub async fn cancel(
    hf: &Handfast,
    (gid, branch): (&str, &str),
    output: &Output,
) -> Result<Exit, Failure> {
    tell("cancellation", hf.cancel(gid, branch).await, output)
}

pub async fn reschedule(
    hf: &Handfast,
    args::Reschedule { gid, branch, until, by, dry_run, reason, .. }: args::Reschedule,
    output: &Output,
) -> Result<Exit, Failure> {
    let until = match by {
        // The node gets a time, so that a request that is sent again does not extend twice.
        Some(by) => time_text(end_ms(hf, &gid, &branch).await?.saturating_add(whole_ms(by))),
        None => until.unwrap_or_else(|| Reschedule::NOW.into()),
    };
    let wanted = Reschedule::new(&branch, &until, &reason);
    say_or_look(dry_run, hf.reschedule(&gid, &wanted), hf.dry_reschedule(&gid, &wanted), output)
        .await
}

/// The time until which a branch waits now.
async fn end_ms(hf: &Handfast, gid: &str, branch: &str) -> Result<u64, Failure> {
    let found = hf.get(gid).await?.branches.into_iter().find(|it| it.name == branch);
    let found = found
        .ok_or_else(|| Failure::new(Exit::NotFound, format!("{gid} has no branch {branch}")))?;
    found.waiting.and_then(|waiting| waiting.until_ms).ok_or_else(|| {
        Failure::new(Exit::No, format!("branch {branch} has no time that could be extended"))
            .cure("see `handfast tx show`; a wait without a timeout gets one with --until")
    })
}

fn time_text(at_ms: u64) -> String {
    let at = i64::try_from(at_ms).ok().and_then(DateTime::from_timestamp_millis);
    at.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Millis, true)
}

pub(super) fn json(flag: &str, given: Option<&str>) -> Result<RawJson, Failure> {
    given.map_or_else(|| Ok(RawJson::default()), |given| file::given_exactly(flag, given))
}

fn tell(what: &str, answer: Result<Receipt, Error>, output: &Output) -> Result<Exit, Failure> {
    let receipt = answer.map_err(|error| {
        let whether = format!("the {what} has arrived");
        Failure::of_change(error, &whether, "repeat the command: it counts once")
    })?;
    output.data(&receipt, |Receipt { gid, branch, status, differs, unused_as, .. }| {
        if let Some(unused) = unused_as {
            return format!(
                "{gid}, branch {branch}: the run does not use the {what}: see `handfast tx show \
                 {unused}`\n"
            );
        }
        let became = match status {
            ReceiptStatus::Ignored => "is ignored: the wait's `accept` is false for it",
            ReceiptStatus::Taken => "has taken effect",
            ReceiptStatus::Kept => "is kept until the branch's turn",
            ReceiptStatus::Repeated if *differs => {
                "was already received WITH DIFFERENT DATA; the earlier data is used"
            }
            ReceiptStatus::Repeated => "was already received, and counts once",
            _ => "has arrived",
        };
        format!("{gid}, branch {branch}: the {what} {became}\n")
    });
    Ok(if receipt.differs { Exit::No } else { Exit::Ok })
}
