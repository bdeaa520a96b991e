//! Exit codes, the same for every command. docs/reference/cli.md lists them.

use std::process::ExitCode;

use handfast_client::Error;

/// The exit code of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// Done; committed, where there is an outcome.
    Ok = 0,
    /// Aborted, or the answer is no: a check found an error, a demo found a discrepancy, a server
    /// could not start.
    No = 1,
    /// The command line, the configuration or the request is wrong. Nothing has happened.
    Usage = 2,
    /// The outcome is not known: ask again.
    Unknown = 3,
    /// The node is not reachable, too busy, or does not answer.
    Unreachable = 4,
    /// The token is missing or unknown, or its role is too low.
    Refused = 5,
    /// There is no such transaction, branch or resource.
    NotFound = 6,
    /// A bug in Handfast. Please report it.
    Bug = 70,
}

impl Exit {
    /// For `sim` and `check`: nothing is violated so far, but the check is not finished. For these
    /// commands 0 means that all holds, 1 that something is violated, and 2 that they are not
    /// finished; scripts rely on that.
    pub const NOT_FINISHED: Self = Self::Usage;
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// Why a command failed.
#[derive(Debug)]
pub struct Failure {
    /// The exit code.
    pub exit: Exit,
    /// The error code, if there is one; docs/errors.md lists them.
    pub code: Option<String>,
    /// What went wrong.
    pub message: String,
    /// What to do about it; may be empty.
    pub cure: String,
}

impl Failure {
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, code: None, message: message.into(), cure: String::new() }
    }

    /// The failure of a change. If its result is not known, it says so, and how to find out.
    pub fn of_change(error: Error, whether: &str, again: &str) -> Self {
        // What is not Handfast may be a gateway that has passed the request on.
        let is_unknown = matches!(error, Error::NoAnswer { .. } | Error::NotHandfast { .. })
            || error.problem().is_some_and(|problem| problem.code == "not_written");
        if !is_unknown {
            return error.into();
        }
        Self::new(Exit::Unknown, format!("it is not known whether {whether}: {error}")).cure(again)
    }

    pub fn cure(mut self, cure: impl Into<String>) -> Self {
        self.cure = cure.into();
        self
    }
}

/// Codes that are neither a wrong request nor a bug: the answer is no.
const NO: [&str; 6] = [
    "events_conflict",
    "fenced_off",
    "schema_changed",
    "schema_incompatible",
    "subject_key_lost",
    "too_late",
];

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let exit = match &error {
            Error::BadRequest(problem) | Error::Broken(problem) if NO.contains(&&*problem.code) => {
                Exit::No
            }
            Error::Setup(_) | Error::BadRequest(_) => Exit::Usage,
            Error::Refused(_) => Exit::Refused,
            Error::NotFound(_) => Exit::NotFound,
            Error::Busy(_) | Error::Unreachable { .. } | Error::NoAnswer { .. } => {
                Exit::Unreachable
            }
            Error::NotHandfast { .. } => Exit::Unreachable,
            Error::Broken(_) => Exit::Bug,
            _ => Exit::Bug,
        };
        let problem = error.problem();
        let cure = match (problem, &error) {
            (Some(problem), _) => problem.cure.clone(),
            (None, Error::Unreachable { .. }) => {
                "start a node with `handfast serve`, or name one with --server".into()
            }
            (None, _) => String::new(),
        };
        let code = problem.map(|problem| problem.code.clone());
        Self { exit, code, message: error.to_string(), cure }
    }
}
