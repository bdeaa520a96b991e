//! What operators see across all features.

pub mod audit;
pub mod loss_report;
pub mod overview;
pub(crate) mod search;
