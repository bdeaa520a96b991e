//! Converts the reply of a service into an input for the transaction's state machine. It also
//! builds the replies and refusals for calls that the node cannot make, for example because a value
//! is missing. `execution`, dry runs and `saga test` share these functions, so that all three drive
//! the machine alike.

use handfast_core::{
    id::RunId,
    limits::REASON_BYTES_MAX,
    plan::Verb,
    transaction::{Index, Input, ItemIndex},
    vote::{Ack, Cause, Refusal, Reply, Vote},
    work::Work,
};
use handfast_node_base::platform::stored_texts::{FailureKind, IN_PROGRESS};

/// The code of a refusal whose message is the answer of the service, as JSON.
pub const SERVICE_REFUSED: &str = "service_refused";

/// The machine's input for an answer.
pub fn reply_input(
    verb: Verb,
    run: RunId,
    (branch, item): (Index, Option<ItemIndex>),
    reply: Reply,
    took_ms: u64,
) -> Input {
    if let Some(item) = item {
        return Input::ItemAnswered { run, branch, item, reply, took_ms };
    }
    match verb {
        Verb::Do | Verb::Try => Input::Answered { run, branch, reply, took_ms },
        Verb::Ask => Input::AskedBack { run, reply },
        Verb::Undo | Verb::Deliver | Verb::Confirm | Verb::Cancel => {
            Input::Acked { run, branch, ack: Ack::from(reply), took_ms }
        }
    }
}

/// The answer to a call that uses a missing value. The call is not made. A step that
/// `is_polled` has begun, so that is no refusal.
pub fn unfilled(verb: Verb, is_polled: bool, missing: Refusal) -> Reply {
    match verb {
        Verb::Do | Verb::Try if !is_polled => Reply::Refused(missing),
        _ => Reply::Broken(FailureKind::NotCalled.write(&missing.message)),
    }
}

/// The message of a refusal as text, without the quotes of JSON.
pub(crate) fn refusal_text(code: &str, message: &str) -> String {
    let text = (code == SERVICE_REFUSED).then(|| serde_json::from_str::<String>(message).ok());
    text.flatten().unwrap_or_else(|| message.into())
}

/// Why an answer is not a success; `None` if it is.
pub fn fault(reply: &Reply) -> Option<std::borrow::Cow<'_, str>> {
    match reply {
        Reply::Done(_) => None,
        Reply::Refused(Refusal { message, .. }) => {
            // A service's refusal may be as long as an output.
            let end = message.floor_char_boundary(REASON_BYTES_MAX);
            Some(format!("refused: {}", &message[..end]).into())
        }
        Reply::InProgress(_) => Some(IN_PROGRESS.into()),
        Reply::Unsent(detail) => Some(format!("not sent: {detail}").into()),
        Reply::RetryAfter(later) => Some((&*later.detail).into()),
        Reply::Unknown(detail) | Reply::Broken(detail) => Some(detail.into()),
    }
}

/// The refusal of a call that uses a missing output, or a missing part of the input.
pub(crate) fn missing_output(message: String) -> Refusal {
    Refusal { code: "missing_output".into(), message, cause: Cause::Request }
}

/// The vote of a branch whose participant is not asked. The participant holds nothing, unless the
/// branch is a session in which an application works.
pub(crate) fn unasked(work: &Work, why: Refusal) -> Vote {
    if work.is_session() { Vote::Lost(why) } else { Vote::No(why) }
}

/// A refusal whose cause may pass, so that the caller may try again.
pub fn refusal(code: &str, message: &str) -> Refusal {
    Refusal { code: code.into(), message: message.into(), cause: Cause::Passing }
}

#[cfg(test)]
mod tests {
    use handfast_core::vote::{Proof, RetryAfter};

    use super::*;

    #[test]
    fn what_is_decided_cannot_be_refused() {
        let refusal = missing_output("too late".into());
        let later = |may_be_done| RetryAfter {
            detail: "429".into(),
            after_ms: 7,
            may_be_done,
            is_worked_on: false,
        };
        let table = [
            (Reply::Done(Proof("1".into())), Ack::Finished),
            (Reply::Refused(refusal), Ack::Broken("it refused: too late".into())),
            (Reply::InProgress(7), Ack::InProgress(7)),
            (Reply::Unsent("away".into()), Ack::Unsent("away".into())),
            (Reply::RetryAfter(later(false)), Ack::RetryAfter(later(false))),
            (Reply::RetryAfter(later(true)), Ack::RetryAfter(later(true))),
            (Reply::Unknown("500".into()), Ack::Unknown("500".into())),
            (Reply::Broken("404".into()), Ack::Broken("404".into())),
        ];
        for (reply, wanted) in table {
            assert_eq!(Ack::from(reply), wanted);
        }
    }
}
