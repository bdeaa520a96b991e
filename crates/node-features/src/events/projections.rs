//! Shows operators the progress of projections, which build read models from events.
//!
//! Projections run in users' programs, and keep their positions in their own databases, so the node
//! knows only what they report. Nothing is decided by these reports.

mod reports;

pub use self::reports::Projections;
