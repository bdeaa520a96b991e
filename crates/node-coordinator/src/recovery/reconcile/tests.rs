//! Tests that reconciliation stops reading the log when the node stops. A hand-over to another node
//! waits for that read.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use handfast_log::{
    Entry, Page,
    transfer::{Export, LogItem},
};

use super::*;

/// A full page of finished transactions. It counts how many of them are read.
#[derive(Default)]
struct Finished(AtomicUsize);

impl LogReader for Finished {
    fn list(&self, query: &ListQuery) -> Result<Page, LogError> {
        let line = |at| handfast_log::Line {
            name: format!("t-{at}"),
            state: "committed".into(),
            label: String::new(),
            open: false,
            changed_at_ms: 0,
            last_position: at,
        };
        Ok(Page { lines: (0..query.limit as u64).rev().map(line).collect(), next: None })
    }

    fn stream(&self, _: &str) -> Result<Vec<Entry>, LogError> {
        self.0.fetch_add(1, Relaxed);
        Ok(Vec::new())
    }

    fn count_open(&self, _: &str) -> Result<BTreeMap<String, u64>, LogError> {
        unreachable!()
    }

    fn marked(&self, _: &str) -> Result<Option<String>, LogError> {
        unreachable!()
    }

    fn export(&self) -> Result<Box<dyn Export<LogItem>>, LogError> {
        unreachable!()
    }

    fn close(&self) {}
}

#[test]
fn a_node_that_stops_does_not_read_the_rest_of_a_page() {
    for (stops_after, read) in [(3, 3), (usize::MAX, PAGE)] {
        let log = Finished::default();
        read_page(&log, "bank", &PageQuery::default(), || log.0.load(Relaxed) >= stops_after)
            .unwrap();
        assert_eq!(log.0.load(Relaxed), read);
    }
}
