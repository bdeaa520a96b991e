//! PostgreSQL: the conformance suite, and what only PostgreSQL has.

pub mod bed;
mod connections;
mod disasters;
mod isolation;
mod marks;
mod migrations;
mod parsing;
mod pipelines;
mod reach;
pub mod server;
mod stateless;
mod switch;
mod tls;
mod traps;
mod values;

use self::bed::documented;

crate::conformance::conformance!(documented);
