//! MariaDB and MySQL: the conformance suite, and what only they have.

pub mod bed;
mod checks;
mod connections;
mod engines;
mod exact;
mod isolation;
mod locks;
mod marks;
mod switch;
mod tls;
mod traps;
mod values;

use self::bed::bed;

crate::conformance::conformance!(bed);
