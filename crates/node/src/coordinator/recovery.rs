//! Compares the resources with the log, and finishes what a crash has left there.

pub(super) mod ended;
pub(super) mod health;
pub(super) mod inquiries;
pub(super) mod lost;
pub(super) mod orphans;
pub(super) mod reconcile;
pub(super) mod strays;
