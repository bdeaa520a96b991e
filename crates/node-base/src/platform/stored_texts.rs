//! Writes and parses the few messages whose wording the node relies on; no other module may parse
//! the node's own texts. The log and other nodes hold some facts only as text, such as the gid that
//! a transaction waits for. Each such text is written and read through one type here, so a writer
//! cannot change it without its reader. Stored texts outlive a release: a new wording is a new
//! variant, and the old one stays.

use std::{fmt::Display, ops::Range};

/// A phrase that names another transaction. A token with a scope must not see that gid, and it can
/// be hidden only in these phrases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GidPhrase {
    /// Names the transaction that holds a row for which others are queued.
    RowHolder,
    /// Names the holder of a lock in a database.
    DatabaseLockHolder,
    /// Names the holder of a resource's lock.
    ResourceLockHolder,
    /// Names a transaction whose commit is not yet applied at a resource.
    PendingCommit,
    /// Names a transaction that is in doubt or mixed at a resource.
    InDoubt,
    /// The cure that goes with [`Self::InDoubt`].
    InDoubtCure,
    /// Names the transaction of an earlier delivery with the same order key.
    EarlierDelivery,
    /// `handfast-participants` writes it.
    ForeignMark,
}

impl GidPhrase {
    /// Every phrase, so that a text can be searched for all of them.
    pub const ALL: [Self; 8] = [
        Self::RowHolder,
        Self::DatabaseLockHolder,
        Self::ResourceLockHolder,
        Self::PendingCommit,
        Self::InDoubt,
        Self::InDoubtCure,
        Self::EarlierDelivery,
        Self::ForeignMark,
    ];

    /// The text before and after the gid. `{}` stands for a name or a number.
    fn around(self) -> (&'static str, &'static str) {
        match self {
            Self::RowHolder => ("`", "` and {} queued transactions"),
            Self::DatabaseLockHolder => ("`", "`, whose lock it waits for"),
            Self::ResourceLockHolder => ("the lock of `{}`, which `", "`"),
            Self::PendingCommit => ("the commit of `", "` to be applied at `{}`"),
            Self::InDoubt => ("transaction `", "` is in doubt or mixed at resource `{}`"),
            Self::InDoubtCure => ("See `handfast tx show ", "`, and read again when it has ended."),
            Self::EarlierDelivery => ("", " (order key "),
            Self::ForeignMark => ("for the transaction `", "`: another log has used"),
        }
    }

    /// The phrase for a gid. `argument` replaces its `{}`, if it has one.
    pub fn write(self, gid: &str, argument: impl Display) -> String {
        let (before, after) = self.around();
        [before, gid, after].concat().replace("{}", &argument.to_string())
    }

    /// The positions of the gids in a text that has this phrase, from the last to the first.
    pub fn find(self, text: &str) -> Vec<Range<usize>> {
        let (before, after) = self.around();
        let gid_at = |(start, _)| {
            let from_gid = strip_pattern(&text[start..], before).ok()?;
            let rest = from_gid.trim_start_matches(is_name_char);
            // A text may be shortened within the phrase. Then its first words must identify it.
            let is_cut = |rest: &str| before.len() > 1 && matches!(rest, "" | "…");
            let is_phrase = strip_pattern(rest, after).map_or_else(is_cut, |_| true);
            is_phrase.then(|| text.len() - from_gid.len()..text.len() - rest.len())
        };
        let found: Vec<_> = match before.split("{}").next().unwrap_or_default() {
            "" => Vec::from_iter(gid_at((0, ""))),
            first => text.rmatch_indices(first).filter_map(gid_at).collect(),
        };
        found.into_iter().filter(|gid| !gid.is_empty()).collect()
    }
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-:".contains(c)
}

/// The text after `pattern`. The error is the text from the first difference on.
fn strip_pattern<'a>(mut text: &'a str, pattern: &str) -> Result<&'a str, &'a str> {
    for (at, part) in pattern.split("{}").enumerate() {
        if at > 0 {
            text = text.trim_start_matches(is_name_char);
        }
        text = part.chars().try_fold(text, |text, c| text.strip_prefix(c).ok_or(text))?;
    }
    Ok(text)
}

/// A kind of failure that the beginning of its stored text shows.
#[derive(Clone, Copy)]
pub enum FailureKind {
    /// The action of an overdue run is not tried again.
    ActionGivenUp,
    /// A key is parked because a chain of causes repeats.
    Loop,
    /// A message is parked because its saga may have run in the period that the log has lost.
    MayHaveRun,
    /// A call was not made, because it uses a missing value.
    NotCalled,
    /// The same, where the branch has paused. The text begins with the refusal's code.
    Lack,
}

impl FailureKind {
    fn prefix(self) -> &'static str {
        match self {
            Self::ActionGivenUp => "given up: ",
            Self::Loop => "a loop: ",
            Self::MayHaveRun => "it may have run before the loss: ",
            Self::NotCalled => "it could not be called: ",
            Self::Lack => "missing_output: ",
        }
    }

    /// The stored text of a failure of this kind.
    pub fn write(self, cause: &str) -> String {
        [self.prefix(), cause].concat()
    }

    /// The cause, if the text is of this kind.
    pub fn read(self, text: &str) -> Option<&str> {
        text.strip_prefix(self.prefix())
    }
}

/// The values of a timeline entry's `what` on which the node decides.
pub mod timeline_kind {
    /// A branch has begun to wait.
    pub const WAITS: &str = "waits";
    /// A service has accepted a call, and will reply later.
    pub const ACCEPTED_FOR_LATER: &str = "accepted for later";
    /// A step waits for an operator.
    pub const PAUSED: &str = "paused";
    /// A signal has arrived.
    pub const SIGNAL: &str = "signal";
    /// The transaction's outcome is an abort.
    pub const DECIDED_TO_ABORT: &str = "decided to abort";
}

/// The answer of an attempt whose service still works on it.
pub const IN_PROGRESS: &str = "in progress";

/// The field at which a stuck branch has failed. Its last answer begins with the error's code.
pub fn failed_rule(last_answer: &str, has_if: bool) -> Option<&'static str> {
    match last_answer.split_once(": ")?.0 {
        "condition_failed" if has_if => Some("if"),
        "condition_failed" | "require_failed" => Some("require"),
        "bad_time" | "missing_output" => Some("until"),
        _ => None,
    }
}

/// Whether an HTTP status follows this beginning of a participant's answer.
pub fn precedes_status(text: &str) -> bool {
    text.ends_with("answered ")
}

/// The code of an attempt whose 2xx no rule has matched. The log has only a text for an attempt.
const UNMATCHED_2XX: &str = "(unmatched_2xx)";

/// The answer of an attempt for whose response the rules have no result. The response follows it.
pub fn unmatched(status: u16, why: String) -> String {
    if status / 100 == 2 { format!("{why} {UNMATCHED_2XX}") } else { why }
}

/// Whether the reason of an abort quotes a 2xx that no rule has matched.
pub fn quotes_unmatched_2xx(reason: &str) -> bool {
    // Release 0.4.0 stored these phrases without the code. The list gets no new case.
    let frozen = ["` fails: ", "` does not hold; if this response is a success or a refusal"];
    // The service's own text comes after the status.
    reason.split_once("it answered ").is_some_and(|(own, status)| {
        own.contains(UNMATCHED_2XX)
            || status.starts_with('2') && frozen.iter().any(|phrase| own.contains(phrase))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These texts are in logs, or come from older nodes. Do not reword them.
    #[test]
    fn the_gid_of_each_old_text_is_found() {
        let texts = [
            "`branches[0]` has to wait for `GID` and 3 queued transactions that use the same row",
            "`GID`, whose lock it waits for",
            "it has waited for most of its `timeout_ms` for the lock of `db`, which `GID` holds",
            "it has waited for most of its `timeout_ms` for the commit of `GID` to be applied at \
             `db`",
            "transaction `GID` is in doubt or mixed at resource `db`, which is down",
            "See `handfast tx show GID`, and read again when it has ended.",
            "GID (order key \"k\")",
            "marks has a mark of hf1_a_1_1_0 for the transaction `GID`: another log has used this \
             cluster's name here",
        ];
        for (phrase, text) in GidPhrase::ALL.into_iter().zip(texts) {
            let found = phrase.find(text).into_iter().map(|gid| &text[gid]);
            assert_eq!(found.collect::<Vec<_>>(), ["GID"], "{text}");
        }
    }

    #[test]
    fn the_kind_of_each_old_failure_is_read() {
        for (kind, text) in [
            (FailureKind::ActionGivenUp, "given up: why"),
            (FailureKind::Loop, "a loop: why"),
            (FailureKind::MayHaveRun, "it may have run before the loss: why"),
            (FailureKind::NotCalled, "it could not be called: why"),
            (FailureKind::Lack, "missing_output: why"),
        ] {
            assert_eq!((kind.read(text), &*kind.write("why")), (Some("why"), text));
            assert_eq!(kind.read(&format!("it answered 500: {text}")), None);
        }
    }

    #[test]
    fn the_rule_of_each_old_answer_is_read() {
        for (answer, has_if, rule) in [
            ("condition_failed: no such key", true, Some("if")),
            ("condition_failed: no such key", false, Some("require")),
            ("require_failed: false", true, Some("require")),
            ("bad_time: `until`: no time", false, Some("until")),
            ("missing_output: `{{a.at}}` is missing", false, Some("until")),
            ("it answered 500: bad_time: x", false, None),
        ] {
            assert_eq!(failed_rule(answer, has_if), rule, "{answer}");
        }
    }

    #[test]
    fn an_unmatched_2xx_is_known_by_its_code_or_its_old_text() {
        let stored = |status| format!("{}; it answered {status}", unmatched(status, "why".into()));
        assert!(quotes_unmatched_2xx(&stored(200)));
        assert!(quotes_unmatched_2xx("the rule `done: body.ok` fails: why; it answered 200"));
        assert!(!quotes_unmatched_2xx(&stored(500)));
        assert!(!quotes_unmatched_2xx(&format!("it answered 500: {}", stored(200))));
    }

    #[test]
    fn the_status_of_an_old_answer_is_found() {
        assert!(precedes_status("it answered ") && !precedes_status("no order "));
    }
}
