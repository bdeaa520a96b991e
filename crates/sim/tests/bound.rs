//! The bound of the exhaustive checks: large ones end early, unless `HANDFAST_TEST_LONG` is set, as
//! by `cargo xtask test --long`.

use std::ops::ControlFlow;

use handfast_sim::explore::Progress;

use crate::page;

/// A check is large if it is not over when it has seen about so many states.
const STATES: usize = 125_000;
/// A short run ends a check that is known to be large after about so many.
const FIRST_STATES: usize = 20_000;
const TABLE: &str = "first states";

/// Watches one check.
pub struct Bound {
    name: String,
    /// Its row in the table of large checks.
    row: Option<String>,
    first: Option<Progress>,
    is_large: bool,
}

pub fn is_long() -> bool {
    std::env::var_os("HANDFAST_TEST_LONG").is_some()
}

impl Bound {
    pub fn of(name: &str) -> Self {
        Self { name: name.into(), row: page::find(TABLE, name), first: None, is_large: false }
    }

    pub fn watch(&mut self, progress: &Progress) -> ControlFlow<()> {
        if progress.distinct >= FIRST_STATES {
            self.first.get_or_insert(*progress);
            self.is_large |= progress.distinct >= STATES || self.row.is_some() && !is_long();
        }
        if self.has_ended_it() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    pub fn has_ended_it(&self) -> bool {
        self.is_large && !is_long()
    }

    /// Compares the beginning of a large check with the page. Only a long run may change its row,
    /// since the numbers of the whole check have then changed too.
    pub fn compare(&self) {
        let first = self.first.filter(|_| self.is_large);
        let Some(Progress { distinct, generated, depth, .. }) = first else { return };
        let name = self.name.clone();
        let cells = [name, distinct.to_string(), generated.to_string(), depth.to_string()];
        match &self.row {
            Some(old) if !is_long() => assert_eq!(
                *old,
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
