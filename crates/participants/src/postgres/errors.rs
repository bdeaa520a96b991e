//! What PostgreSQL's errors mean: one table from SQLSTATE to code and cause.

use handfast_core::{
    vote::{
        Cause::{self, Business, Passing, Request},
        Refusal,
    },
    work::{Sql, Statement},
};
use tokio_postgres::error::{DbError, Error, Severity};

use super::role;
use crate::{
    fence,
    refusal::{self, bounded, refusal, with_causes},
    sql::RESULT_BYTES_MAX,
    status,
};

/// "too_many_connections": the server, the role or a pooler takes no more.
pub(super) const FULL: &str = "53300";

/// "read_only_sql_transaction".
pub(super) const READ_ONLY: &str = "25006";

/// Why a command failed.
#[derive(Clone, Debug)]
pub(super) enum Fault {
    /// Refused: the last statement did nothing, the connection is in order.
    Refused {
        /// The SQLSTATE; empty if the refusal is our own.
        state: String,
        /// The reason for the caller.
        refusal: Refusal,
    },
    /// The connection failed; whether the last message took effect is not known.
    Broken(String),
}

impl Fault {
    /// A refusal of our own.
    pub(super) fn ours(code: &str, cause: Cause, message: impl Into<String>) -> Self {
        Self::Refused { state: String::new(), refusal: refusal(code, cause, message) }
    }

    /// The block does not bear the branch's name any more, by which an abort would find it.
    pub(super) fn renamed() -> Self {
        let why = "a statement, function or trigger changed application_name or ended the block";
        Self::ours(refusal::SQL_NOT_ALLOWED, Request, why)
    }

    /// The branch writes, and the database is read-only.
    pub(super) fn read_only() -> Self {
        Self::Refused { state: READ_ONLY.into(), refusal: refusal::read_only(role::READ_ONLY) }
    }

    /// The fault of a command that was sent behind the one with this fault.
    pub(super) fn of_skipped(self) -> Self {
        match self {
            // "in_failed_sql_transaction".
            Self::Refused { refusal, .. } => Self::Refused { state: "25P02".into(), refusal },
            broken @ Self::Broken(_) => broken,
        }
    }

    /// The SQLSTATE, or nothing.
    pub(super) fn state(&self) -> &str {
        match self {
            Self::Refused { state, .. } => state,
            Self::Broken(_) => "",
        }
    }

    /// The text of the error.
    pub(super) fn message(self) -> String {
        match self {
            Self::Refused { refusal, .. } => refusal.message,
            Self::Broken(why) => why,
        }
    }

    /// As the reason for a no, where nothing can have been prepared yet.
    pub(super) fn refusal(self) -> Refusal {
        match self {
            Self::Refused { refusal, .. } => refusal,
            Self::Broken(why) => refusal(refusal::UNREACHABLE, Passing, why),
        }
    }

    /// As [`Fault::refusal`], for the answer to the PREPARE itself, where two states mean that
    /// the server has no place for prepared transactions.
    pub(super) fn prepare_refusal(self) -> Refusal {
        let (cause, cure) = match self.state() {
            "55000" => (Request, "set max_prepared_transactions and restart the server"),
            "53200" => (Passing, "raise max_prepared_transactions and restart the server"),
            _ => return self.refusal(),
        };
        refusal(refusal::PREPARED_SLOTS, cause, format!("{}; {cure}", self.message()))
    }

    /// The rows to return are too many.
    pub(super) fn too_large() -> Self {
        let message = format!("the rows to return are more than {RESULT_BYTES_MAX} bytes");
        Self::ours(refusal::RESULT_TOO_LARGE, Request, message)
    }

    /// Whether it is a refusal with this code.
    pub(super) fn is(&self, code: &str) -> bool {
        matches!(self, Self::Refused { refusal, .. } if refusal.code == code)
    }

    /// Whether this can come from a statement that was prepared before the schema changed: its
    /// types, its columns or its very existence are not what they were.
    pub(super) fn may_be_outdated(&self) -> bool {
        matches!(self.state(), "0A000" | "26000" | "XX000" | "22P03" | "42804")
            || [refusal::SQL_SYNTAX, refusal::SQL_PARAMETER, refusal::RESULT_TYPE]
                .iter()
                .any(|code| self.is(code))
    }

    /// Adds how parameters are written, if the statement has them as for another database.
    pub(super) fn explain_parameters(mut self, sql: &Sql) -> Self {
        let foreign = |ask: &Statement| ask.text.contains('?') && !ask.params.is_empty();
        if let Self::Refused { state, refusal } = &mut self
            && state == "42601"
            && sql.statements.iter().any(foreign)
        {
            let hint = "; PostgreSQL's parameters are written $1, $2 and so on, not ?";
            refusal.message = bounded(format!("{}{hint}", refusal.message));
        }
        self
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        match error.as_db_error() {
            Some(said) if said.parsed_severity() == Some(Severity::Error) => {
                let refusal = match said.constraint() {
                    Some(fence::CONSTRAINT) => {
                        fence::fenced_off(said.detail().unwrap_or(said.message()))
                    }
                    _ => {
                        let (code, cause) = meaning(said);
                        refusal(code, cause, said.message())
                    }
                };
                // The statements that were sent behind a failed one only say that it has failed.
                if *said.code() != tokio_postgres::error::SqlState::IN_FAILED_SQL_TRANSACTION {
                    status::note_database(said.code().code(), &refusal);
                }
                Self::Refused { state: said.code().code().into(), refusal }
            }
            Some(said) => Self::Broken(bounded(said.message())),
            None => Self::Broken(bounded(with_causes(&error))),
        }
    }
}

/// Why a connection was not made: a refused login differs from a server that is away.
pub(super) fn connect_fault(error: &Error) -> Fault {
    let Some(said) = error.as_db_error() else { return Fault::Broken(bounded(with_causes(error))) };
    match said.code().code() {
        FULL => Fault::Refused {
            state: FULL.into(),
            refusal: refusal(refusal::UNREACHABLE, Passing, said.message()),
        },
        state if state == "42501" || matches!(&state[..2], "28" | "3D") => {
            Fault::ours(refusal::LOGIN_REFUSED, Passing, said.message())
        }
        _ => Fault::Broken(bounded(said.message())),
    }
}

fn meaning(said: &DbError) -> (&'static str, Cause) {
    let state = said.code().code();
    match state {
        "40P01" => (refusal::DEADLOCK, Passing),
        "55P03" => (refusal::LOCK_TIMEOUT, Passing),
        "57014" => (refusal::STATEMENT_TIMEOUT, Passing),
        "42501" => (refusal::PERMISSION, Request),
        "22P02" | "22P03" | "22007" | "22021" => (refusal::SQL_PARAMETER, Request),
        // A plan that a change of the schema made useless; the next attempt makes a new one.
        "0A000" if said.routine() == Some("RevalidateCachedQuery") => (refusal::SQL_ERROR, Passing),
        "0A000" => (refusal::SQL_NOT_ALLOWED, Request),
        "44000" => (refusal::CONSTRAINT, Business),
        _ => match &state[..state.len().min(2)] {
            "40" => (refusal::SERIALIZATION, Passing),
            "23" => (refusal::CONSTRAINT, Business),
            "22" => (refusal::SQL_VALUE, Business),
            "42" | "3F" => (refusal::SQL_SYNTAX, Request),
            "25" | "2D" | "3B" => (refusal::SQL_NOT_ALLOWED, Request),
            // Raised by the schema's own functions and triggers.
            "P0" => (refusal::SQL_ERROR, Business),
            "08" | "26" | "53" | "57" | "58" | "XX" => (refusal::SQL_ERROR, Passing),
            // `RAISE` with a code of the schema's own.
            _ if said.routine() == Some("exec_stmt_raise") => (refusal::SQL_ERROR, Business),
            _ => (refusal::SQL_ERROR, Request),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_named_only_at_the_prepare() {
        for (state, cause) in [("55000", Request), ("53200", Passing)] {
            let fault = || Fault::Refused {
                state: state.into(),
                refusal: refusal(refusal::SQL_ERROR, Passing, "prepared transactions are disabled"),
            };
            let said = fault().prepare_refusal();
            assert_eq!((said.code.as_str(), said.cause), (refusal::PREPARED_SLOTS, cause));
            assert!(said.message.contains("max_prepared_transactions"));
            assert_eq!(fault().refusal().code, refusal::SQL_ERROR);
        }
    }
}
