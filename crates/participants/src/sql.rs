//! Statements: what is the same for all databases.

pub mod token;
pub(crate) mod usage;

use handfast_core::{vote::Vote, work::Isolation};

use crate::{Prepared, output::Output};

/// Most bytes of rows that one branch hands back.
pub(crate) const RESULT_BYTES_MAX: usize = 1024 * 1024;

/// How much of a statement a message quotes, in characters.
const EXCERPT_MAX: usize = 60;

/// The start of a statement, to tell which one is meant.
pub(crate) fn excerpt(statement: &str) -> String {
    let mut start: String = statement.chars().take(EXCERPT_MAX).collect();
    if start.len() < statement.len() {
        start.push('…');
    }
    start
}

/// A server's address in one form, whatever this machine is called in it.
pub(crate) fn place(host: &str, port: u16) -> String {
    match host.to_ascii_lowercase().trim_matches(['[', ']']) {
        "localhost" | "::1" => format!("127.0.0.1:{port}"),
        host => format!("{host}:{port}"),
    }
}

/// An isolation level as SQL.
pub(crate) fn level(isolation: Isolation) -> &'static str {
    match isolation {
        Isolation::ReadCommitted => "ISOLATION LEVEL READ COMMITTED",
        Isolation::RepeatableRead => "ISOLATION LEVEL REPEATABLE READ",
        Isolation::Serializable => "ISOLATION LEVEL SERIALIZABLE",
    }
}

/// What becomes of statements, besides that they run.
#[derive(Clone, Copy)]
pub(crate) struct Way<'a> {
    pub(crate) ending: Ending<'a>,
    /// Where their rows go, if anybody wants an output.
    pub(crate) output: Option<&'a Output>,
}

/// How the local transaction of statements is to end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending<'a> {
    Prepare,
    /// It is kept open for a one-phase commit.
    Hold,
    /// It is a step's, and commits at once. It begins with this command, which leaves the mark.
    Step(&'a str),
}

impl Way<'_> {
    pub(crate) const PREPARE: Self = Self { ending: Ending::Prepare, output: None };
    pub(crate) const HOLD: Self = Self { ending: Ending::Hold, output: None };

    pub(crate) fn prepares(self) -> bool {
        self.ending == Ending::Prepare
    }

    pub(crate) fn is_held(self) -> bool {
        self.ending == Ending::Hold
    }

    pub(crate) fn is_step(self) -> bool {
        matches!(self.ending, Ending::Step(_))
    }
}

/// The vote of a branch that prepares, and its output if it did its work.
pub(crate) fn with_output(
    voted: Result<Prepared, Prepared>,
    output: &Output,
) -> (Prepared, String) {
    let prepared = Prepared::of(voted);
    let has_worked = matches!(prepared.vote, Vote::Yes(_) | Vote::ReadOnly);
    (prepared, if has_worked { output.json() } else { String::new() })
}
