//! Commands that end a wait: a signal, a reply, and the cancellation of a delayed delivery.

use handfast_client::{
    Error, Handfast,
    wire::{RawJson, Receipt, ReceiptStatus, ReplyOp, ReplyResult, SendReply},
};

use crate::{
    args::Reply,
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

fn json(flag: &str, given: Option<&str>) -> Result<RawJson, Failure> {
    given.map_or_else(|| Ok(RawJson::default()), |given| file::given_exactly(flag, given))
}

fn tell(what: &str, answer: Result<Receipt, Error>, output: &Output) -> Result<Exit, Failure> {
    let receipt = answer.map_err(|error| {
        let whether = format!("the {what} has arrived");
        Failure::of_change(error, &whether, "repeat the command: it counts once")
    })?;
    output.data(&receipt, |Receipt { gid, branch, status, differs }| {
        let became = match status {
            ReceiptStatus::Taken => "has taken effect",
            ReceiptStatus::Kept => "is kept until the branch's turn",
            ReceiptStatus::Repeated if *differs => {
                "was already received WITH DIFFERENT DATA; the earlier data is used"
            }
            ReceiptStatus::Repeated => "was already received, and counts once",
        };
        format!("{gid}, branch {branch}: the {what} {became}\n")
    });
    Ok(if receipt.differs { Exit::No } else { Exit::Ok })
}
