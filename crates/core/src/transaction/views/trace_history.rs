//! One-line texts of the records about a branch's history: its rules, waits, items, pauses and
//! failures. They continue the texts in [`trace`](super::trace).

use core::fmt::{self, Display, Formatter};

use crate::transaction::{CallFailure, Record, views::trace::text_if};

/// `#0 undo 7 times, at 500 in refund on worker-1: KeyError`, without the stack.
impl Display for CallFailure {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "#{} {} {} times, at {}", self.branch, self.verb.name(), self.count, self.at_ms)?;
        self.function.iter().try_for_each(|function| write!(f, " in {function}"))?;
        self.worker.iter().try_for_each(|worker| write!(f, " on {worker}"))?;
        self.text.lines().take(1).try_for_each(|message| write!(f, ": {message}"))
    }
}

pub(crate) fn write_history_record(record: &Record, f: &mut Formatter<'_>) -> fmt::Result {
    match record {
        Record::AddedWith { branch, rules } => write!(f, "Added {branch}{rules}"),
        Record::Reached { branch } => write!(f, "Reached #{branch}"),
        Record::Skipped { branch, cancelled } => {
            write!(f, "Skipped #{branch}")?;
            cancelled.iter().try_for_each(|reason| write!(f, " cancelled: {reason}"))
        }
        Record::Waiting { branch, undo, since_ms, until_ms } => {
            write!(f, "Waiting #{branch}{} since {since_ms}", text_if(*undo, " undo"))?;
            until_ms.iter().try_for_each(|until_ms| write!(f, " until {until_ms}"))
        }
        Record::TimedOut { branch } => write!(f, "TimedOut #{branch}"),
        Record::Signalled { branch, data } => write!(f, "Signalled #{branch} {}", data.0),
        Record::Replied { branch, undo, refused, late } => {
            write!(f, "Replied #{branch}{}{}", text_if(*undo, " undo"), text_if(*late, " late"))?;
            refused.iter().try_for_each(|reason| write!(f, " refused: {reason}"))
        }
        Record::Returned { branch, output } => write!(f, "Returned #{branch} {}", output.0),
        Record::Responded { branch, response } => {
            let polled = if response.begins_polling { ", polled" } else { "" };
            write!(f, "Responded #{branch} {}{polled}", response.status)
        }
        Record::Listed { branch, items } => write!(f, "Listed #{branch} {} items", items.len()),
        Record::ItemEnded { branch, item, end, output, declared } => {
            write!(
                f,
                "Item #{branch}.{item} {end:?}{}{}",
                text_if(!output.0.is_empty(), " "),
                output.0
            )?;
            declared.iter().try_for_each(|reason| write!(f, " declared: {reason}"))
        }
        Record::Refused { branch, message, .. } => write!(f, "Refused #{branch} {message}"),
        Record::Rescheduled { branch, until_ms, .. } => {
            write!(f, "Rescheduled #{branch} until {until_ms}")
        }
        Record::Paused { branch, detail, .. } => write!(f, "Paused #{branch} {detail}"),
        Record::LeftQueue { at_ms } => write!(f, "LeftQueue at {at_ms}"),
        Record::Extended { by_ms, reason } => write!(f, "Extended by {by_ms} {reason}"),
        Record::Cancelled { reason } => write!(f, "Cancelled {reason}"),
        Record::Erased { reason, .. } => write!(f, "Erased {reason}"),
        Record::Resumed { branch } => write!(f, "Resumed #{branch}"),
        Record::LateResult { branch, attempt } => write!(f, "LateResult #{branch} {attempt}"),
        Record::Failed { failure } => write!(f, "Failed {failure}"),
        Record::Restarted { next, reason } => {
            write!(f, "Restarted as {} version {} {reason}", next.gid, next.version)
        }
        other => write!(f, "{other:?}"),
    }
}
