//! What was asked, answered and done. Times are since the start, by this process's steady clock.

use std::{collections::HashMap, time::Duration};

use serde_json::Value;

/// A kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Transfer,
    Serializable,
    Audit,
    Saga,
    /// A saga whose second step is refused.
    Undone,
    /// A saga that waits for a signal.
    Signalled,
    Ordered,
    /// A saga that holds a lock.
    Locked,
    Append,
    /// A delivery to the broker, for which a subscription runs a saga.
    Published,
    Lock,
    Key,
}

impl Kind {
    pub const ALL: [Self; 12] = [
        Self::Transfer,
        Self::Serializable,
        Self::Audit,
        Self::Saga,
        Self::Undone,
        Self::Signalled,
        Self::Ordered,
        Self::Locked,
        Self::Append,
        Self::Published,
        Self::Lock,
        Self::Key,
    ];

    /// Whether the cluster records it under its name.
    pub fn is_transaction(self) -> bool {
        !matches!(self, Self::Audit | Self::Lock | Self::Key)
    }

    /// Where its transaction leaves an effect if it commits; nowhere if it has none that is kept.
    pub fn places(self) -> &'static [&'static str] {
        match self {
            Self::Transfer | Self::Serializable => &["postgres", "mariadb"],
            Self::Saga | Self::Undone | Self::Signalled | Self::Locked => &["one", "two"],
            Self::Ordered => &["postgres", "delivered"],
            Self::Append => &["postgres", "events"],
            Self::Published => &["postgres", "fed"],
            Self::Audit | Self::Lock | Self::Key => &[],
        }
    }
}

/// What an answer promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Said {
    /// It has committed; or for what is no transaction, it has succeeded.
    Committed,
    Aborted,
    /// This request has begun nothing.
    Refused,
    /// Nothing: 202, 500, or no answer.
    Unknown,
}

/// One request and its answer.
#[derive(Clone, Debug)]
pub struct Request {
    /// Whether it asks for the work itself, and is no signal or release.
    pub is_main: bool,
    /// The number of the node that got it; 0 if none could be reached.
    pub node: u8,
    pub sent: Duration,
    pub ended: Duration,
    pub said: Said,
    /// The answer, if a healthy cluster would not have given it.
    pub failure: Option<String>,
}

/// A grant of a plain lock.
#[derive(Clone, Copy, Debug)]
pub struct Grant {
    pub token: u64,
    pub asked: Duration,
    pub got: Duration,
    /// It cannot have ended before: its release was not sent, and its lease not over.
    pub until: Duration,
}

/// What a piece of work has learnt, beside outcomes.
#[derive(Clone, Debug)]
pub enum Seen {
    /// The sum of both databases; `None` if the answer lacks it.
    Sum(Option<i64>),
    Grant(Grant),
    /// The run of an idempotency key with this number was given to a caller.
    Run(u64),
    /// A run was given to a caller who had asked after a response was known.
    RunAgain,
    /// This response of an idempotency key was acknowledged or replayed.
    Response(String),
}

/// A piece of work.
#[derive(Clone, Debug)]
pub struct Work {
    pub kind: Kind,
    /// Its gid, idempotency key, or name as an owner of locks.
    pub name: String,
    /// Its lock, order key or stream.
    pub key: u64,
    pub requests: Vec<Request>,
    pub seen: Vec<Seen>,
}

impl Work {
    /// Whether a request for the work itself got this answer.
    pub fn was_told(&self, said: Said) -> bool {
        self.requests.iter().any(|request| request.is_main && request.said == said)
    }
}

/// The time from an event until the cluster had recovered from it.
#[derive(Debug)]
pub struct Window {
    pub event: &'static str,
    pub is_planned: bool,
    pub from: Duration,
    pub until: Duration,
}

impl Window {
    pub fn touches(&self, request: &Request) -> bool {
        request.sent <= self.until && request.ended >= self.from
    }
}

/// A row, event or call that has remained.
#[derive(Clone)]
pub struct Effect {
    pub gid: String,
    pub place: String,
    /// At the service: its number in the order of arrival.
    pub arrival: u64,
}

/// How a transaction has ended, by the cluster's last word.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    Committed,
    /// With the code of the reason.
    Aborted(String),
}

impl End {
    /// Reads the API's view of a transaction. `None` if it has not ended.
    pub fn of(transaction: &Value) -> Option<Self> {
        let reason = || transaction["reason"]["code"].as_str().unwrap_or("").to_owned();
        match transaction["state"].as_str()? {
            "committed" => Some(Self::Committed),
            "aborted" => Some(Self::Aborted(reason())),
            _ => None,
        }
    }
}

/// What is there in the end.
#[derive(Default)]
pub struct Truth {
    pub effects: Vec<Effect>,
    /// By gid, for the transactions that the cluster knows.
    pub ends: HashMap<String, End>,
    /// The stored response of each idempotency key that has one.
    pub responses: HashMap<String, String>,
    /// Order key and gid of the ordered deliveries, in the order of their commits at PostgreSQL.
    pub turns: Vec<(u64, String)>,
    /// For each account: its name, its balance, and the sum of its entries.
    pub accounts: Vec<(String, i64, i64)>,
    /// What has stayed open, prepared or locked.
    pub left: Vec<String>,
}
