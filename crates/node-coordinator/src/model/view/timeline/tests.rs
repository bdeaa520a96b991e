//! Tests how records and remembered calls are merged into one timeline. Their order must stay right
//! even if the system's clock is set back.

use super::*;

#[test]
fn a_clock_that_goes_back_does_not_change_the_order_of_what_happened() {
    let entry = |position, at_ms| {
        let line = Entry { position, at_ms, version: 1, body: String::new() };
        Line::of("it", None, "").at(&line)
    };
    let asked = |at_ms| wire::TimelineEntry { position: None, ..entry(0, at_ms) };
    let order = |records: &[u64], attempts: &[u64]| {
        let records = (1..).zip(records).map(|(position, at_ms)| entry(position, *at_ms));
        let attempts = attempts.iter().copied().map(asked).collect();
        let all = merged(records.collect(), attempts);
        all.iter().map(|line| (line.position, line.at_ms)).collect::<Vec<_>>()
    };
    let steady = [(Some(1), 10), (None, 20), (Some(2), 30), (None, 40)];
    assert_eq!(order(&[10, 30], &[20, 40]), steady);
    let back = [(None, 90), (Some(1), 100), (None, 50), (Some(2), 60), (Some(3), 70)];
    assert_eq!(order(&[100, 60, 70], &[90, 50]), back);
}
