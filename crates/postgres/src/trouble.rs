//! Why a statement failed, whether waiting can help, and what the operator can do.

use std::error::Error as _;

use handfast_log::LogError;
use tokio_postgres::error::DbError;

/// The failure of one attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// It may pass by itself. A write may have happened.
    Passing(String),
    /// No answer came in time. A write may have happened, or may still happen.
    Silent(String),
    /// Another session has held a lock for too long. The statement was rolled back.
    LockTimeout,
    /// The operator must act. A node that starts gives up. An owner waits, and so loses nothing.
    Refused { cause: String, cure: String },
    /// Sending it again cannot help.
    Final { cause: String, cure: String },
    /// The server lacks something that was acknowledged: it is a former primary, or has lost data.
    Behind(String),
    /// Another node owns the partition.
    Deposed,
    /// The node has stopped waiting. A write may have happened.
    Interrupted,
}

const RIGHTS: &str = "Let the node's role own the schema, or create it. For a schema that an \
    administrator has made, grant USAGE on it, SELECT, INSERT, UPDATE and DELETE on its tables, \
    and EXECUTE on its functions.";

pub(crate) const READ_ONLY: &str = "it is read-only. Unless a fail-over is under way, put the \
    primary into `store.url`, or turn `default_transaction_read_only` off";

const LOCK_TIMEOUT: &str = "a lock was not granted in time: an earlier write may wait for a \
    synchronous standby, or another session holds the lock";

impl Trouble {
    pub(crate) fn refused(cause: impl Into<String>, cure: impl Into<String>) -> Self {
        Self::Refused { cause: cause.into(), cure: cure.into() }
    }

    /// The refusal of a share's write to a part that it does not have.
    pub(crate) fn only_for_owner(part: &str) -> Self {
        Self::refused(format!("only its owner writes the part `{part}`"), "Report this as a bug.")
    }

    /// Whether the same statement may succeed soon, without an operator.
    pub(crate) fn may_pass(&self) -> bool {
        matches!(self, Self::Passing(_) | Self::Silent(_) | Self::LockTimeout | Self::Behind(_))
    }

    /// The error for a caller that does not try again.
    pub(crate) fn at(self, location: &str) -> LogError {
        let location = location.to_owned();
        match self {
            Self::Passing(cause) | Self::Silent(cause) | Self::Behind(cause) => {
                LogError::Unavailable { location, cause }
            }
            Self::Refused { cause, cure } | Self::Final { cause, cure } => {
                LogError::Unusable { location, cause, cure }
            }
            Self::LockTimeout => LogError::Unavailable { location, cause: LOCK_TIMEOUT.into() },
            Self::Deposed => LogError::Deposed { location },
            Self::Interrupted => {
                LogError::Unavailable { location, cause: "this node has stopped using it".into() }
            }
        }
    }

    /// The cause in a few words, with the cure if there is one.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Passing(cause) | Self::Silent(cause) | Self::Behind(cause) => cause.clone(),
            Self::Refused { cause, cure } | Self::Final { cause, cure } => {
                format!("{cause}. {cure}")
            }
            Self::LockTimeout => LOCK_TIMEOUT.into(),
            Self::Deposed => "another node has taken over".into(),
            Self::Interrupted => "this node has stopped using it".into(),
        }
    }

    /// What an answer of the server means. Its details are left out, since they quote rows.
    pub(crate) fn of_code(code: &str, message: &str) -> Self {
        let refused = |cure: &str| Self::refused(message, cure);
        let is_login = ["password authentication failed", "SASL authentication failed"];
        match code {
            // Those of `schema/fence.sql`.
            "HF001" => Self::Deposed,
            "HF002" => Self::Behind(message.into()),
            "HF003" => refused(
                "Give it a synchronous standby and keep that setting filled (Patroni: \
                 `synchronous_mode_strict`), or accept such a loss with `store.durability = \
                 \"single\"`. If its storage replicates each commit, as on Amazon Aurora, set \
                 `store.durability = \"replicated_storage\"`.",
            ),
            "HF004" => refused(
                "Run: ALTER ROLE <the node's role> SET default_transaction_isolation = 'read \
                 committed'.",
            ),
            "HF006" => Self::Final {
                cause: message.into(),
                cure: "Somebody has changed its tables while this node ran. Start it again.".into(),
            },
            "HF007" => refused("See `handfast cluster status`, and upgrade or stop older nodes."),
            "HF008" => refused(
                "Let the schema's owner run the last `DO` statement of `handfast store schema`.",
            ),
            // PgBouncer has one code for all its errors.
            "28P01" | "08P01"
                if code == "28P01" || is_login.iter().any(|it| message.contains(it)) =>
            {
                refused("Correct the user in `store.url`, or the password (`store.secret_file`).")
            }
            "28000" => refused("Create the role, and admit it from this machine in `pg_hba.conf`."),
            "3D000" => refused("Create the database, or correct its name in `store.url`."),
            "42501" => refused(RIGHTS),
            "3F000" | "42P01" | "42883" | "42703" => refused(
                "The schema is not as `handfast store schema` prints it. Correct `store.url` and \
                 `store.schema`, or put back what was removed.",
            ),
            "25006" => Self::Passing(READ_ONLY.into()),
            "53100" => Self::Passing(format!(
                "its disk is full ({message}). Free space there; nothing acknowledged is lost"
            )),
            "53300" => Self::Passing(format!("{message}. Raise its limit of connections")),
            "55P03" => Self::LockTimeout,
            _ => Self::of_class(code, message),
        }
    }

    fn of_class(code: &str, message: &str) -> Self {
        let cause = format!("{message} (SQLSTATE {code})");
        match code.get(..2) {
            // Connections, transactions, resources, states, the operator, the system.
            Some("08" | "25" | "40" | "53" | "55" | "57" | "58" | "72") => Self::Passing(cause),
            _ => Self::Final { cause, cure: "Look for the cause in the server's log.".into() },
        }
    }
}

impl From<tokio_postgres::Error> for Trouble {
    fn from(error: tokio_postgres::Error) -> Self {
        let of_server = |error: &DbError| Self::of_code(error.code().code(), error.message());
        error.as_db_error().map(of_server).unwrap_or_else(|| {
            let cause = error.source().map_or(error.to_string(), |why| format!("{error}: {why}"));
            if cause.contains("password missing") {
                Self::refused("it asks for a password", "Set `store.secret_file` or `secret_env`.")
            } else if cause.contains("certificate") || cause.contains("does not support TLS") {
                Self::refused(cause, "Correct `store.ca_file` or `store.tls`.")
            } else {
                Self::Passing(cause)
            }
        })
    }
}
