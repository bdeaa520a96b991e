//! Sagas: reads, checks, runs and draws their definitions.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! Everything is pure: text and wire types in, wire types and text out. The node and the command
//! line use the same functions, so they report the same about a definition.

mod begin;
mod check;
mod conditions;
mod defaults;
pub mod digits;
pub mod durations;
pub mod edition;
mod expression;
mod fallbacks;
mod fields;
pub mod functions;
mod gid_uses;
mod graph;
mod guesses;
mod headers;
pub mod items;
pub mod labels;
pub mod limits;
mod lint;
pub mod long_texts;
mod messages;
mod number_text;
mod order;
mod parse;
mod pauses;
pub mod queues;
pub mod responses;
mod schema;
pub mod signals;
mod starts;
pub mod template;
mod time;
pub mod words;

pub use begin::{begin, begin_as_sent};
pub use check::{known, validate, without_kind};
pub use conditions::foresee;
pub use defaults::{expanded, with_all_default_rules};
pub use expression::{
    ABSENT_FIELDS, AMOUNTS_AS_TEXTS, ran_name, refusal_name, response_name, result_name,
};
pub use expression::{EXPRESSION_BYTES_MAX, Expression, Read};
pub use fallbacks::REASON;
pub use fields::{Fault, check_branch, check_together, is_plain};
pub use gid_uses::gid_uses;
pub use graph::{graph, graph_of};
pub use headers::check_header_names;
pub use lint::{call_limits, intent::errors_with_resources, lint, only_reads};
pub use messages::{messages_of, reply_within_ms};
pub use order::{BRANCHES_MAX, Misplaced, Order, kind_word};
pub use parse::{
    Format, Unreadable, is_kept, json, parse, parse_as, request, text, texts_by_schema, why_not,
};
pub use pauses::{pausing_at_faults, pausing_steps};
pub use schema::{Schema, parts};
pub use starts::{SAGAS, START, gid_started_by, saga_started_by, started_saga};
pub use time::{WAIT_MS_MAX, check_until, span, time_ms};
pub use time::{check_duration, duration_text};

use handfast_wire::{FindingLevel, SagaFinding};

/// The beginning of a text that a message repeats.
fn quoted(text: &str) -> String {
    handfast_schema::shortened(text.into(), 100)
}

fn finding(
    level: FindingLevel,
    code: &str,
    branch: Option<&str>,
    message: impl Into<String>,
) -> SagaFinding {
    SagaFinding {
        level,
        code: code.into(),
        branch: branch.map(Into::into),
        message: message.into(),
        better: String::new(),
    }
}
