//! Carries out the effects of the machines: calls, timers and responses.

mod backlog;
pub(super) mod branches;
pub(super) mod calls;
mod cures;
pub(super) mod dispatch;
pub(super) mod lanes;
pub(super) mod line;
pub(super) mod ordered;
pub(super) mod protocols;
pub(super) mod publishing;
mod rerun;
pub(super) mod verdicts;
pub(super) mod waits;
