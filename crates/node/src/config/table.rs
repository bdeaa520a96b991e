//! The table of settings: their units, ranges and meanings.
//!
//! Defaults are text, and pass the same checks as given values. The reference page docs/settings.md
//! is generated from this table.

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
pub(super) const PREFIXES: [&str; 3] = [NAMED[0], NAMED[1], "subscriptions."];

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

const PARTS: &[&[Setting]] =
    &[OF_NODE, traces::SETTINGS, resources::SETTINGS, subscriptions::SETTINGS];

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
        "Where the log is kept. Made if missing. One process owns it at a time. A node \
         with a `store.url` has none.",
    ),
    text(
        "listen",
        "an address and port",
        "127.0.0.1:7400",
        "Where the API listens. Port 0 takes a free one.",
    ),
    switch(
        "allow_remote_without_auth",
        "Without tokens the node listens on loopback only; `true` lifts that: then everybody \
         who reaches the port can run statements on every resource.",
    ),
    text(
        "cluster",
        "1 to 16 of `a-z 0-9 -`",
        "",
        "Whose branches are ours: part of every branch's name in the databases. Made at random \
         and kept in the data directory if not given. Two nodes with different logs must never \
         share it.",
    ),
    text(
        "advertise",
        "`http://` or `https://`, a host and a port",
        "",
        "With a store: where other nodes reach this one. If not given, the address in `listen`; if \
         that is 0.0.0.0 or `[::]`, with the machine's host name.",
    ),
    text(
        "node_name",
        "1 to 255 visible ASCII characters",
        "",
        "With a store: what `handfast cluster status` calls this node. Each node needs its own. If \
         not given, the host and port of `advertise`.",
    ),
    number(
        "recovery_interval_ms",
        (100, DAY_MS, "ms"),
        "3000",
        "How often every resource is searched for prepared branches of ours that nobody finishes.",
    ),
    number(
        "open_max",
        (1, 1_000_000, "transactions"),
        "16384",
        "Most transactions that are open at once. Above it, new ones get 503 at once.",
    ),
    number(
        "waiting_max",
        (1, 100_000_000, "transactions"),
        "2000000",
        "Most open transactions that have waited for a signal, a time or a reply. They do not \
         count against `open_max`. Above it, new ones that can wait get 503 at once.",
    ),
    switch("test_clock", "Lets callers move the clock of transactions forward. For tests only."),
    number(
        "retention_ms",
        (0, 3650 * DAY_MS, "ms"),
        "604800000",
        "How long a finished transaction is kept. For that long, the same gid gets the same \
         answer. Only time counts during which the node runs.",
    ),
    number(
        "stop_grace_ms",
        (0, 600_000, "ms"),
        "10000",
        "How long a stopping node lets running requests finish. What is unfinished then goes on \
        at the next start.",
    ),
    text(
        "paxos_acceptors",
        "an even number of shards' names, separated by commas; at most 8",
        "",
        "Resources that vote with the node on transactions decided by `paxos`: 2F of them can lose \
         any F, the node counted among them. If not given, the first two shards that speak with \
         peers.",
    ),
    secret(
        "store.url",
        "`postgres://`, with one host or several",
        "The PostgreSQL that holds all state, instead of `data_dir`. Nodes with the same store are \
         one cluster. A password is better kept in `secret_file` or `secret_env`.",
    ),
    text("store.secret_file", "a file", "", "The file that holds the password."),
    text("store.secret_env", "a variable's name", "", "The variable that holds the password."),
    text(
        "store.ca_file",
        "a PEM file",
        "",
        "The authorities to trust, instead of the public ones.",
    ),
    choice("store.tls", TLS_MODES, "auto", "Whether connections are encrypted, as for a resource."),
    text("store.schema", "a schema's name", "handfast", "Where the tables are. Made if missing."),
    choice(
        "store.durability",
        &["replicated", "single"],
        "replicated",
        "`replicated` refuses a store whose commits wait for no synchronous standby. `single` \
         accepts it: a fail-over or a lost disk can then lose what was acknowledged.",
    ),
    number(
        "store.takeover_after_ms",
        (500, 600_000, "ms"),
        "1500",
        "How long the owner may be silent before a standby takes over. Give all nodes the same.",
    ),
    text(
        "store.subjects_key_file",
        "a file",
        "",
        "The file that holds the key, of at least 32 bytes, with which the keys of subjects are \
         encrypted in the store. All nodes need the same.",
    ),
    text("store.subjects_key_env", "a variable's name", "", "The variable that holds that key."),
    text(
        "store.old_subjects_key_file",
        "a file",
        "",
        "While that key is replaced: the file that holds the one before it.",
    ),
    text("store.old_subjects_key_env", "a variable's name", "", "Or the variable that holds it."),
    number(
        "keys.retention_ms",
        (KEYS_RETAIN_MS_MIN, 3650 * DAY_MS, "ms"),
        "86400000",
        "How long the answer to a request with an idempotency key is kept, unless the request asks \
         for less. After that, the same key is new. Only time counts during which the node runs.",
    ),
    number(
        "loops.repeats_max",
        (0, 100, "times"),
        "10",
        "How often messages of one source and type may occur along a chain of causes. One more is \
         a loop, which subscriptions and groups with `stop_loops` park. 0 looks for no loops.",
    ),
    number(
        "transaction.timeout_ms",
        (1, DAY_MS, "ms"),
        "5000",
        "Within this time all branches must have voted, where the request says nothing.",
    ),
    number(
        "transaction.timeout_ms_max",
        (1, DAY_MS, "ms"),
        "300000",
        "The most that a request may ask for as its timeout, or as a branch's statement or lock \
        timeout.",
    ),
    number(
        "limits.body_bytes_max",
        (1024, 64 << 20, "bytes"),
        "1048576",
        "Longest body of a request.",
    ),
    number(
        "limits.memory_bytes_max",
        (16 << 20, 1 << 40, "bytes"),
        "268435456",
        "Memory for all requests together. A body of more than 8 KiB counts four times its length \
         until it is answered, and a response of more than 32 KiB counts until it is sent. Above \
         it, a request waits for up to 20 s and then gets 503.",
    ),
    number(
        "limits.branches_max",
        (1, BRANCHES_MAX as u64, "branches"),
        "64",
        "Most branches in one transaction.",
    ),
    number(
        "limits.statements_max",
        (1, 65_536, "statements"),
        "256",
        "Most statements, or key operations, in one branch.",
    ),
    number(
        "limits.params_max",
        (1, 65_535, "parameters"),
        "1024",
        "Most parameters of one statement.",
    ),
    number(
        "limits.text_bytes_max",
        (1, 64 << 20, "bytes"),
        "65536",
        "Longest text of one statement; parameters are limited by the body alone.",
    ),
    number(
        "limits.name_bytes_max",
        (1, NAME_BYTES_MAX as u64, "bytes"),
        "64",
        "Longest gid and branch name.",
    ),
    number("limits.list_limit_max", (1, 10_000, "lines"), "500", "Most lines on a page of a list."),
    number(
        "limits.wait_ms_max",
        (0, DAY_MS, "ms"),
        "310000",
        "The most that a request waits for an outcome; then it gets 202 and the place to ask.",
    ),
    number(
        "limits.requests_max",
        (1, 100_000, "requests"),
        "4096",
        "Most requests that are served at once. Above it, requests get 503 at once.",
    ),
    number(
        "limits.connections_max",
        (1, 100_000, "connections"),
        "8192",
        "Most connections of callers at once, or fewer if the system allows fewer open files. \
         Above it, the one that has had no request for the longest time is closed.",
    ),
    choice(
        "log.format",
        &["auto", "text", "json"],
        "auto",
        "How lines are written to stderr; `auto` is text on a terminal and JSON otherwise.",
    ),
    choice(
        "log.level",
        &["error", "warn", "info", "debug", "trace"],
        "info",
        "The least level that is written. Access to the API is logged at `debug`, refusals at \
        `info`.",
    ),
    text(
        "tls.cert_file",
        "a PEM file",
        "",
        "The listener's certificate, with its chain. Given together with `tls.key_file`, the API \
         speaks only TLS.",
    ),
    text("tls.key_file", "a PEM file", "", "The private key of `tls.cert_file`."),
    text(
        "tls.ca_file",
        "a PEM file",
        "",
        "With a store: the authorities to trust for other nodes, instead of the public ones.",
    ),
    choice(
        "auth.tokens.<name>.role",
        &["read", "write", "operate"],
        "",
        "What the token may do: see [what each role may send](#what-each-role-may-send). With at \
         least one token, every request needs one.",
    ),
    text("auth.tokens.<name>.token_file", "a file", "", "The file that holds the token."),
    text(
        "auth.tokens.<name>.token_env",
        "a variable's name",
        "",
        "The environment variable that holds the token.",
    ),
    secret(
        "auth.tokens.<name>.sha256",
        "64 hexadecimal digits",
        "The token's SHA-256, so that the token itself is nowhere on this machine.",
    ),
    text(
        "auth.tokens.<name>.resources",
        "a list of up to 256 names, or names separated by commas",
        "",
        "The resources that its requests may name. Without it: all, but none if it has `sagas`. \
         See [Share a node between teams](how-to/share.md).",
    ),
    text(
        "auth.tokens.<name>.sagas",
        "a list of up to 256 names, or names separated by commas",
        "",
        "The stored sagas that it may see and run. Without it: those that use only its resources.",
    ),
    text(
        "auth.tokens.<name>.prefixes",
        "a list of 1 to 256 prefixes, or prefixes separated by commas",
        "",
        "Its gids, locks, keys, streams, groups and other names begin with one of these. Without \
         it: all names.",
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
        let (name, field) = key.strip_prefix(prefix)?.rsplit_once('.')?;
        (!name.is_empty()).then_some((*prefix, name, field))
    })
}

/// The environment variable that sets `key`.
pub fn variable(key: &str) -> String {
    let letter = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
    format!("HANDFAST_{}", key.chars().map(letter).collect::<String>())
}
