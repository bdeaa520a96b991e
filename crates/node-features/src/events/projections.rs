//! The progress of projections, for operators.
//!
//! Projections run in users' programs, and keep their positions in their own databases. Nothing is
//! decided by what they report here.

mod reports;

pub use self::reports::Projections;
