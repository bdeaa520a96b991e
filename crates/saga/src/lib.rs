//! Sagas: reads, checks, runs and draws their definitions.
//!
//! Everything is pure: text and wire types in, wire types and text out. The node and the command
//! line use the same functions, so they report the same about a definition.

mod begin;
mod check;
mod graph;
mod lint;
mod order;
mod parse;
mod schema;
pub mod template;

pub use begin::begin;
pub use check::{known, validate, without_kind};
pub use graph::{graph, graph_of};
pub use lint::lint;
pub use order::{BRANCHES_MAX, Misplaced, Order, kind_word};
pub use parse::{
    Format, Unreadable, is_kept, json, parse, parse_as, request, text, texts_by_schema, why_not,
};
pub use schema::{Schema, parts};

use handfast_wire::{FindingLevel, SagaFinding};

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
