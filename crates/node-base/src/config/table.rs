//! The table of settings: their units, ranges and meanings.
//!
//! Defaults are text, and pass the same checks as given values. The reference page docs/settings.md
//! is generated from this table.

mod auth;
mod proxy;
mod resources;
mod subscriptions;
mod traces;

use handfast_core::limits::{BRANCHES_MAX, NAME_BYTES_MAX};

use super::KEYS_RETAIN_MS_MIN;

/// A setting.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// The key. `<name>` in it stands for a name that the user chooses.
    pub key: &'static str,
    /// The allowed values.
    pub kind: Kind,
    /// The default; empty if there is none.
    pub default: &'static str,
    /// Whether the value may contain a secret. It is then never shown.
    pub secret: bool,
    /// What the setting does.
    pub doc: &'static str,
}

/// The kind of a setting's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Any text. The string describes what it must be.
    Text(&'static str),
    /// `true` or `false`.
    Switch,
    /// A whole number of `unit` from `min` to `max`.
    Number {
        /// The unit.
        unit: &'static str,
        /// The minimum.
        min: u64,
        /// The maximum.
        max: u64,
    },
    /// One of these words.
    Choice(&'static [&'static str]),
}

impl Kind {
    /// A description of the allowed values.
    pub fn allowed(self) -> String {
        match self {
            Self::Text(words) => words.into(),
            Self::Switch => "`true` or `false`".into(),
            Self::Number { unit, min, max } => format!("{min} to {max} {unit}"),
            Self::Choice(words) => {
                words.iter().map(|w| format!("`{w}`")).collect::<Vec<_>>().join(", ")
            }
        }
    }
}

/// The prefixes of the keys of resources and tokens.
pub const NAMED: [&str; 2] = ["resources.", "auth.tokens."];
/// The prefixes of all keys that contain a name chosen by the user.
pub(super) const PREFIXES: [&str; 4] = [NAMED[0], NAMED[1], "auth.issuers.", "subscriptions."];

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
const TLS_MODES: &[&str] = &["auto", "off", "verify", "verify-ca"];

const fn text(
    key: &'static str,
    of: &'static str,
    default: &'static str,
    doc: &'static str,
) -> Setting {
    Setting { key, kind: Kind::Text(of), default, secret: false, doc }
}

const fn secret(key: &'static str, of: &'static str, doc: &'static str) -> Setting {
    Setting { key, kind: Kind::Text(of), default: "", secret: true, doc }
}

const fn choice(
    key: &'static str,
    of: &'static [&'static str],
    default: &'static str,
    doc: &'static str,
) -> Setting {
    Setting { key, kind: Kind::Choice(of), default, secret: false, doc }
}

const fn switch(key: &'static str, doc: &'static str) -> Setting {
    Setting { key, kind: Kind::Switch, default: "false", secret: false, doc }
}

const fn number(
    key: &'static str,
    (min, max, unit): (u64, u64, &'static str),
    default: &'static str,
    doc: &'static str,
) -> Setting {
    Setting { key, kind: Kind::Number { unit, min, max }, default, secret: false, doc }
}

/// Every setting, in the order of the reference page.
pub const SETTINGS: &[Setting] = &joined::<{ count(PARTS) }>(PARTS);

const PARTS: &[&[Setting]] = &[
    OF_NODE,
    auth::SETTINGS,
    traces::SETTINGS,
    proxy::SETTINGS,
    resources::SETTINGS,
    subscriptions::SETTINGS,
];

const fn count(parts: &[&[Setting]]) -> usize {
    match parts {
        [] => 0,
        [first, rest @ ..] => first.len() + count(rest),
    }
}

const fn joined<const COUNT: usize>(parts: &[&[Setting]]) -> [Setting; COUNT] {
    let (mut all, mut at, mut part, mut row) = ([parts[0][0]; COUNT], 0, 0, 0);
    while at < COUNT {
        all[at] = parts[part][row];
        at += 1;
        (part, row) = if row + 1 < parts[part].len() { (part, row + 1) } else { (part + 1, 0) };
    }
    all
}

const OF_NODE: &[Setting] = &[
    text(
        "data_dir",
        "a directory",
        "./handfast-data",
        "The directory of the log. It is created if missing, and only one process can use it at a \
         time. A node with a `store.url` has no data directory.",
    ),
    text(
        "listen",
        "an address and port",
        "127.0.0.1:7400",
        "The address on which the API listens. Port 0 selects a free port.",
    ),
    switch(
        "allow_remote_without_auth",
        "Without tokens, the node listens only on loopback addresses. `true` removes this \
         restriction: anyone who can reach the port can then run statements on every resource.",
    ),
    switch(
        "allow_remote_without_tls",
        "With tokens but without a certificate, the node listens only on loopback addresses. \
         `true` removes this restriction, for a network that a mesh or a proxy encrypts.",
    ),
    text(
        "cluster",
        "1 to 16 of `a-z 0-9 -`",
        "",
        "The cluster's name, which is part of every branch id and identifies its branches in the \
         databases. If not set, a random name is generated and stored with the log. Two nodes with \
         different logs must never share a name.",
    ),
    text(
        "advertise",
        "`http://` or `https://`, a host and a port",
        "",
        "With a store: the address at which other nodes reach this node. The default is `listen`, \
         with the machine's host name in place of 0.0.0.0 or `[::]`.",
    ),
    text(
        "node_name",
        "1 to 255 visible ASCII characters",
        "",
        "With a store: this node's name in `handfast cluster status`. It must be unique. The \
         default is the host and port of `advertise`.",
    ),
    number(
        "recovery_interval_ms",
        (100, DAY_MS, "ms"),
        "3000",
        "How often every resource is searched for orphaned prepared branches of this cluster.",
    ),
    number(
        "open_max",
        (1, 1_000_000, "transactions"),
        "16384",
        "The maximum number of open transactions. Beyond it, new transactions get 503 immediately.",
    ),
    number(
        "waiting_max",
        (1, 100_000_000, "transactions"),
        "2000000",
        "The maximum number of open transactions that have waited for a signal, a time, a reply \
         or an operator, or in a backlog. They do not count against `open_max`. Beyond it, new \
         transactions that can wait get 503 immediately.",
    ),
    switch("test_clock", "Lets callers move the clock of transactions forward. For tests only."),
    number(
        "retention_ms",
        (0, 3650 * DAY_MS, "ms"),
        "604800000",
        "How long a finished transaction is kept. During this period, the same gid gets the same \
         response. Only the node's running time counts.",
    ),
    number(
        "stop_grace_ms",
        (0, 600_000, "ms"),
        "10000",
        "How long a stopping node lets running requests finish. Unfinished work resumes at the \
         next start.",
    ),
    text(
        "paxos_acceptors",
        "an even number of shards' names, separated by commas; at most 8",
        "",
        "The shards that vote with the node on transactions decided by `paxos`. With 2F shards, \
         any F voters may fail, including the node. The default is the first two shards that have \
         peers.",
    ),
    secret(
        "store.url",
        "`postgres://`, with one host or several",
        "The PostgreSQL database that holds all state, instead of `data_dir`. Nodes with the same \
         store form one cluster. Put the password in `secret_file` or `secret_env`.",
    ),
    text("store.secret_file", "a file", "", "The file that holds the password."),
    text("store.secret_env", "a variable's name", "", "The variable that holds the password."),
    text(
        "store.ca_file",
        "a PEM file",
        "",
        "The certificate authorities to trust, instead of the public ones.",
    ),
    choice("store.tls", TLS_MODES, "auto", "Whether connections are encrypted, as for a resource."),
    text(
        "store.schema",
        "a schema's name",
        "handfast",
        "The schema of the store's tables. It is created if missing.",
    ),
    choice(
        "store.durability",
        &["replicated", "replicated_storage", "single"],
        "replicated",
        "`replicated` refuses a store whose commits do not wait for a synchronous standby. \
         `replicated_storage` declares that the storage below PostgreSQL replicates each commit, \
         which the node cannot check. \
         `single` accepts any store: a fail-over or a lost disk can then lose acknowledged data.",
    ),
    number(
        "store.takeover_after_ms",
        (500, 600_000, "ms"),
        "1500",
        "How long the owner, or any node of a spread cluster, may be unresponsive before another \
         node takes over its work. Use the same value on all nodes.",
    ),
    text(
        "store.subjects_key_file",
        "a file",
        "",
        "The file that holds the key that encrypts the subjects' keys in the store. The key has at \
         least 32 bytes, and must be the same on all nodes.",
    ),
    text("store.subjects_key_env", "a variable's name", "", "The variable that holds that key."),
    text(
        "store.old_subjects_key_file",
        "a file",
        "",
        "During a key rotation: the file that holds the previous key.",
    ),
    text(
        "store.old_subjects_key_env",
        "a variable's name",
        "",
        "During a key rotation: the variable that holds the previous key.",
    ),
    number(
        "keys.retention_ms",
        (KEYS_RETAIN_MS_MIN, 3650 * DAY_MS, "ms"),
        "86400000",
        "How long the response to a request with an idempotency key is kept, unless the request \
         asks for less. After that, the same key counts as new. Only the node's running time \
         counts, except in a spread cluster, which uses the store's clock.",
    ),
    number(
        "loops.repeats_max",
        (0, 100, "times"),
        "10",
        "How often messages of one source and type may occur in a chain of causes. One more counts \
         as a loop, and subscriptions and groups with `stop_loops` park that message. 0 disables \
         loop detection.",
    ),
    number(
        "transaction.timeout_ms",
        (1, DAY_MS, "ms"),
        "5000",
        "The time within which all branches must vote, unless the request sets its own timeout.",
    ),
    number(
        "transaction.timeout_ms_max",
        (1, DAY_MS, "ms"),
        "300000",
        "The maximum for a request's timeout, and for a branch's statement or lock timeout.",
    ),
    number(
        "limits.body_bytes_max",
        (1024, 64 << 20, "bytes"),
        "1048576",
        "The maximum size of a request body.",
    ),
    number(
        "limits.memory_bytes_max",
        (16 << 20, 1 << 40, "bytes"),
        "268435456",
        "The memory limit for all requests together. A body of more than 8 KiB counts four times \
         its length until it is answered, and a response of more than 32 KiB counts until it is \
         sent. Beyond the limit, a request waits for up to 20 s and then gets 503.",
    ),
    number(
        "limits.branches_max",
        (1, BRANCHES_MAX as u64, "branches"),
        "64",
        "The maximum number of branches in one transaction.",
    ),
    number(
        "limits.statements_max",
        (1, 65_536, "statements"),
        "256",
        "The maximum number of statements or key operations in one branch.",
    ),
    number(
        "limits.params_max",
        (1, 65_535, "parameters"),
        "1024",
        "The maximum number of parameters of one statement.",
    ),
    number(
        "limits.text_bytes_max",
        (1, 64 << 20, "bytes"),
        "65536",
        "The maximum length of a statement's text, and of a call's body. Parameters are limited \
         only by the body size.",
    ),
    number(
        "limits.name_bytes_max",
        (1, NAME_BYTES_MAX as u64, "bytes"),
        "64",
        "The maximum length of a gid or branch name.",
    ),
    number(
        "limits.list_limit_max",
        (1, 10_000, "lines"),
        "500",
        "The maximum number of entries on one page of a list.",
    ),
    number(
        "limits.wait_ms_max",
        (0, DAY_MS, "ms"),
        "310000",
        "The maximum time that a request waits for an outcome. It then gets 202, with the URL to \
         poll in `Location`.",
    ),
    number(
        "limits.requests_max",
        (1, 100_000, "requests"),
        "4096",
        "The maximum number of concurrent requests. Beyond it, requests get 503 immediately.",
    ),
    number(
        "limits.connections_max",
        (1, 100_000, "connections"),
        "8192",
        "The maximum number of client connections; it is lower if the system allows fewer open \
         files. Beyond it, the connection that has been idle the longest is closed.",
    ),
    choice(
        "log.format",
        &["auto", "text", "json"],
        "auto",
        "The format of log lines on stderr; `auto` is text on a terminal and JSON otherwise.",
    ),
    choice(
        "log.level",
        &["error", "warn", "info", "debug", "trace"],
        "info",
        "The lowest level that is logged. API requests are logged at `debug`, refusals at `info`.",
    ),
    text(
        "tls.cert_file",
        "a PEM file",
        "",
        "The listener's certificate, with its chain. If this and `tls.key_file` are set, the API \
         accepts only TLS.",
    ),
    text("tls.key_file", "a PEM file", "", "The private key of `tls.cert_file`."),
    text(
        "tls.ca_file",
        "a PEM file",
        "",
        "With a store: the certificate authorities to trust for other nodes, instead of the public \
         ones.",
    ),
];

/// The setting of a key, in which `<name>` is replaced by a name chosen by the user.
pub fn find(key: &str) -> Option<&'static Setting> {
    let pattern = match split_named(key) {
        Some((prefix, _, field)) => format!("{prefix}<name>.{field}"),
        None => key.into(),
    };
    SETTINGS.iter().find(|s| s.key == pattern)
}

/// Splits `resources.checking.url` into (`resources.`, `checking`, `url`); `None` for keys without
/// a name.
pub fn split_named(key: &str) -> Option<(&'static str, &str, &str)> {
    PREFIXES.iter().find_map(|prefix| {
        let rest = key.strip_prefix(prefix)?;
        // A name may have dots, and so do the settings in the tables of a resource or issuer.
        let nested = resources::SETTINGS.iter().chain(auth::SETTINGS).find_map(|setting| {
            let field = setting.key.strip_prefix(prefix)?.strip_prefix("<name>.")?;
            let name = rest.strip_suffix(field)?.strip_suffix('.')?;
            field.contains('.').then_some((name, field))
        });
        let (name, field) = nested.or_else(|| rest.rsplit_once('.'))?;
        (!name.is_empty()).then_some((*prefix, name, field))
    })
}

/// The environment variable that sets `key`.
pub fn variable(key: &str) -> String {
    let letter = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
    format!("HANDFAST_{}", key.chars().map(letter).collect::<String>())
}
