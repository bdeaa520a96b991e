//! [`Problem`], the error with which a node refuses or fails a request.
//!
//! It has a stable code from the table in [`codes`], a detail that says what was wrong this time,
//! and a "cure" that says what to do about it. All features use this one type, so clients handle
//! every error in the same way. Over HTTP it is `application/problem+json`.

pub mod codes;
pub mod events;
#[cfg(feature = "response")]
mod response;

use std::fmt;

use handfast_core::{
    limits::REASON_BYTES_MAX,
    vote::{Cause, Refusal},
};
use handfast_wire as wire;

use self::codes::Code;
#[cfg(feature = "response")]
pub use self::response::Answered;
use crate::config::table::{self, Kind};

/// A problem that is returned to the caller.
#[derive(Debug)]
pub struct Problem(Box<wire::Problem>);

impl Problem {
    /// A problem with this code. `detail` says what was wrong this time.
    pub fn new(code: &Code, detail: impl Into<String>) -> Self {
        Self(Box::new(wire::Problem {
            kind: kind(code.name),
            status: code.status,
            code: code.name.into(),
            title: code.title.into(),
            detail: shortened(detail.into()),
            cure: code.cure.into(),
            branch: None,
            retryable: code.retryable(),
            transaction: None,
            lock: None,
            differs: Vec::new(),
            failed_checks: Vec::new(),
            prefixes: Vec::new(),
            field_errors: Vec::new(),
        }))
    }

    /// Adds the branch that it concerns.
    pub fn branch(mut self, name: &str) -> Self {
        self.0.branch = Some(shortened(name.into()));
        self
    }

    /// Says in which field of a branch the problem is.
    pub fn in_field(mut self, field: &str) -> Self {
        self.0.detail = shortened(format!("`{field}`: {}", self.0.detail));
        self
    }

    /// Replaces the cure from the table by a more specific one.
    pub fn cure(mut self, cure: impl Into<String>) -> Self {
        self.0.cure = cure.into();
        self
    }

    /// With the status 503, which tells clients to send the same request again.
    pub fn passing(mut self) -> Self {
        self.0.status = 503;
        self
    }

    /// Adds a sentence to the cure.
    pub fn or_cure(mut self, cure: &str) -> Self {
        self.0.cure = format!("{} {cure}", self.0.cure);
        self
    }

    /// For a limit that a setting defines. If the setting already has its maximum, the cure does
    /// not say to raise it.
    pub fn up_to(mut self, key: &str, bound: impl TryInto<u64>) -> Self {
        if let Some(Kind::Number { max, .. }) = table::find(key).map(|setting| setting.kind)
            && bound.try_into().is_ok_and(|bound| bound >= max)
        {
            self.0.cure = self.0.cure.replace(codes::clause!(or_raise), "");
        }
        self
    }

    /// Adds the transaction as it is known.
    pub fn with(mut self, transaction: wire::Transaction) -> Self {
        self.0.transaction = Some(Box::new(wire::Transaction { erased: false, ..transaction }));
        self
    }

    /// Adds who holds a lock.
    pub fn lock(mut self, held: wire::LockHeld) -> Self {
        self.0.lock = Some(Box::new(held));
        self
    }

    /// Adds the parts in which a request differs from an earlier one with the same key.
    pub fn differs(mut self, parts: Vec<String>) -> Self {
        self.0.differs = parts;
        self
    }

    /// Adds the conditions of an append that were not met.
    pub fn failed_checks(mut self, failed: Vec<wire::FailedCheck>) -> Self {
        self.0.failed_checks = failed;
        self
    }

    /// Adds the prefixes of the caller's token.
    pub(crate) fn prefixes(mut self, prefixes: &[String]) -> Self {
        self.0.prefixes = prefixes.to_vec();
        self
    }

    /// Its code, status and texts.
    pub fn wire(&self) -> &wire::Problem {
        &self.0
    }

    /// The body of the response, for a caller that must hide or reduce a part of it.
    pub fn wire_mut(&mut self) -> &mut wire::Problem {
        &mut self.0
    }

    /// What was wrong, in one line.
    pub fn line(&self) -> String {
        let wire::Problem { branch, detail, .. } = &*self.0;
        match branch {
            Some(branch) => format!("branch {branch}: {detail}"),
            None => detail.clone(),
        }
    }

    /// The problem as the reason why a branch votes no.
    pub fn refusal(&self) -> Refusal {
        let cause = if self.0.status < 500 { Cause::Request } else { Cause::Passing };
        let code = if cause == Cause::Request { &self.0.code } else { "unreachable" };
        handfast_participants::refusal(code, cause, self.line())
    }

    /// The problem as JSON, for an answer that has begun already.
    pub fn json(&self) -> String {
        serde_json::to_string(&self.0).expect("wire types have text keys only")
    }

    /// The problem that a transaction has aborted.
    pub fn aborted(transaction: wire::Transaction) -> Self {
        let reason = transaction.reason.clone().unwrap_or(wire::AbortReason {
            branch: None,
            code: codes::CALLER_ABORT.name.into(),
            message: "aborted".into(),
            cure: None,
            body: None,
            retryable: false,
        });
        let known = codes::find(&reason.code);
        Self(Box::new(wire::Problem {
            kind: kind(&reason.code),
            // 422 if the request itself is wrong, unless the participant says that the cause may
            // pass.
            status: match known {
                Some(code) if code.status == 422 && !reason.retryable => 422,
                _ => 409,
            },
            title: known.map_or("The transaction was aborted", |code| code.title).into(),
            detail: reason.message,
            cure: reason.cure.or(known.map(|code| code.cure.into())).unwrap_or_default(),
            branch: reason.branch,
            retryable: reason.retryable,
            code: reason.code,
            transaction: None,
            lock: None,
            differs: Vec::new(),
            failed_checks: Vec::new(),
            prefixes: Vec::new(),
            field_errors: Vec::new(),
        }))
        .with(transaction)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.0.code, self.line())
    }
}

impl std::error::Error for Problem {}

impl From<wire::Problem> for Problem {
    fn from(problem: wire::Problem) -> Self {
        Self(Box::new(problem))
    }
}

impl From<Problem> for wire::Problem {
    fn from(problem: Problem) -> Self {
        *problem.0
    }
}

/// The address at which the code is explained. The node serves this page.
fn kind(code: &str) -> String {
    format!("/docs/errors.md#{code}")
}

/// Shortens a text from the request before it is repeated in the answer.
fn shortened(mut text: String) -> String {
    let fits = |end: &usize| end + '…'.len_utf8() <= REASON_BYTES_MAX;
    if text.len() > REASON_BYTES_MAX {
        let ends = text.char_indices().map(|(end, _)| end).take_while(fits);
        text.truncate(ends.last().unwrap_or(0));
        text.push('…');
    }
    text
}
