//! The bound of the exhaustive checks: large ones end early, unless `HANDFAST_TEST_LONG` is set, as
//! by `cargo xtask test --long`.

use std::ops::ControlFlow;

use handfast_sim::explore::Progress;

use crate::page;

/// A check is large if it is not over when it has seen about so many states.
const STATES: usize = 125_000;
const TABLE: &str = "first states";

/// Watches one check.
#[derive(Default)]
pub struct Bound {
    /// How far the check was when it turned out to be large.
    reached: Option<Progress>,
}

pub fn is_long() -> bool {
    std::env::var_os("HANDFAST_TEST_LONG").is_some()
}

impl Bound {
    pub fn watch(&mut self, progress: &Progress) -> ControlFlow<()> {
        if progress.distinct >= STATES {
            self.reached.get_or_insert(*progress);
        }
        if self.has_ended_it() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    pub fn has_ended_it(&self) -> bool {
        self.reached.is_some() && !is_long()
    }

    /// Compares the beginning of a large check with the page. Only a long run may change its row,
    /// since the numbers of the whole check have then changed too.
    pub fn compare(&self, name: &str) {
        let Some(Progress { distinct, generated, depth, .. }) = self.reached else { return };
        let cells = [name.into(), distinct.to_string(), generated.to_string(), depth.to_string()];
        match page::find(TABLE, name) {
            Some(old) if !is_long() => assert_eq!(
                old,
                page::line(&cells),
                "stale: run `HANDFAST_BLESS=1 HANDFAST_TEST_LONG=1 cargo suite sim-tests`"
            ),
            _ => page::row(TABLE, &cells),
        }
    }
}

/// The row of a check that has ended early, as the last long run wrote it.
pub fn long_row(table: &str, name: &str) -> String {
    page::find(table, name).unwrap_or_else(|| {
        panic!("`{name}` is new: run `HANDFAST_BLESS=1 HANDFAST_TEST_LONG=1 cargo test`")
    })
}
