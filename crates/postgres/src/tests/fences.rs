//! Lost batches, stale servers, and the heartbeat.

use std::time::Duration;

use handfast_log::{Log as _, LogError};

use super::bed::{Bed, append, count, open, run, until, unusable};
use crate::{heartbeat::Heartbeat, tenure::Tenure};

/// What a fail-over to a lagging standby does to the log's first batch.
const LOSE: &str = "DELETE FROM {s}.batch WHERE partition = 1 AND number > 0; \
                    DELETE FROM {s}.record; DELETE FROM {s}.stream";
const BEATS: &str = "SELECT max(number) FROM {s}.batch WHERE partition = 0";

#[test]
fn a_missing_batch_is_a_loss_for_an_append_and_for_a_read() {
    for call in ["append", "read", "check"] {
        let bed = Bed::new();
        let mut log = open(&bed.take());
        append(&mut *log, "a").unwrap();
        run(&bed.0, LOSE);
        let error = unusable(match call {
            "append" => append(&mut *log, "b").map(drop),
            "read" => log.read("a").map(drop),
            _ => log.check(),
        });
        assert!(error.contains("lost acknowledged commits: batch 1 of partition 1"), "{error}");
        assert_eq!((&*bed.state(), count(&bed.0, "SELECT count(*) FROM {s}.stream")), ("lost", 0));
    }
}

#[test]
fn a_missing_epoch_is_a_loss_and_another_epoch_of_the_same_number_deposes() {
    let bed = Bed::new();
    let mut log = open(&bed.take());
    run(&bed.0, "UPDATE {s}.partition SET epoch_id = 7");
    assert!(matches!(append(&mut *log, "a"), Err(LogError::Deposed { .. })));
    assert_eq!(bed.state(), "live");
    let mut log = open(&bed.take());
    run(&bed.0, "UPDATE {s}.partition SET epoch = 1, epoch_id = 7");
    assert!(unusable(append(&mut *log, "a")).contains("epoch 2 is missing"));
}

#[test]
fn a_stale_server_denies_nothing() {
    let bed = Bed::new();
    let mut log = open(&bed.take());
    append(&mut *log, "a").unwrap();
    run(&bed.0, LOSE);
    assert!(matches!(log.reader().stream("a"), Err(LogError::Unavailable { .. })));
    let log = open(&bed.take());
    bed.take();
    assert!(matches!(log.reader().marked("!none"), Err(LogError::Deposed { .. })));
}

#[test]
fn a_late_copy_of_a_removed_batch_writes_nothing() {
    let bed = Bed::new();
    let tenure = bed.take();
    let (mut log, mut late) = (open(&tenure), open(&tenure));
    (0..200).for_each(|_| log.confirm().unwrap());
    assert_eq!(count(&bed.0, "SELECT count(*) FROM {s}.batch WHERE partition = 1"), 10);
    let late = std::thread::spawn(move || append(&mut *late, "late"));
    until("it is refused", || tenure.availability().is_err());
    tenure.interrupt();
    assert!(late.join().unwrap().is_err());
    assert_eq!((&*bed.state(), count(&bed.0, "SELECT count(*) FROM {s}.stream")), ("live", 0));
}

#[test]
fn an_accepted_loss_skips_numbers_and_holds_open_streams() {
    let bed = Bed::new();
    let mut before = open(&bed.take());
    append(&mut *before, "a").unwrap();
    run(&bed.0, "SELECT {s}.mark_lost('a test')");
    assert!(matches!(before.confirm(), Err(LogError::Deposed { .. })));
    run(&bed.0, "SELECT {s}.accept_loss()");
    let mut log = open(&bed.take());
    let loss = log.accepted_loss().unwrap();
    assert_eq!((&*bed.state(), log.epoch()), ("live", loss.epoch));
    assert!(loss.epoch > 1_700_000_000 && loss.position > 1_700_000_000_000_000);
    assert_eq!(log.held().unwrap(), ["a"]);
    assert_eq!(append(&mut *log, "b").unwrap(), loss.position + 1);
}

#[test]
fn the_heartbeat_notices_the_loss_of_an_idle_partition() {
    let bed = Bed::new();
    let tenure = bed.take();
    append(&mut *open(&tenure), "a").unwrap();
    run(&bed.0, LOSE);
    assert!(unusable(Heartbeat::start(&tenure)).contains("batch 1 of partition 1 is missing"));
    assert_eq!(bed.state(), "lost");
}

#[test]
fn the_heartbeat_pauses_while_a_partition_hangs() {
    let bed = Bed::new();
    let database = bed.through(|settings| settings.takeover_after = Duration::from_millis(200));
    let tenure = Tenure::new(&database, bed.next_epoch(), None);
    let mut log = open(&tenure);
    let heartbeat = Heartbeat::start_with(&tenure, Duration::from_millis(300)).unwrap();
    log.check().unwrap();
    until("the lease runs out", || {
        tenure.has_hung(Duration::from_millis(600)) && tenure.availability().is_err()
    });
    let beats = count(&bed.0, BEATS);
    until("it beats again", || log.check().is_ok() && count(&bed.0, BEATS) > beats + 1);
    bed.take();
    until("it is deposed", || matches!(log.check(), Err(LogError::Deposed { .. })));
    assert!(matches!(heartbeat.stop().map(drop), Err(LogError::Deposed { .. })));
}
