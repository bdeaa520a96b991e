//! Records that are overwritten leave no trace, and the log goes on.

use std::{fs, path::Path};

use handfast_log::{Entry, Log, LogError, NodeLog, Sqlite};
use rusqlite::Connection;

use crate::scratch::{Scratch, batch};

const SECRET: &str = "4111-1111";

fn has_secret(dir: &Path) -> bool {
    // Closing a file of the database would give up this process's locks on it.
    let mut grep = handfast_testkit::system_command("grep");
    grep.args(["-rqF", SECRET]).arg(dir).status().unwrap().success()
}

/// Appends a secret, and then so many records of 100 kB. Returns what is to replace the secret.
fn with_secret(log: &mut Sqlite, later: usize) -> [Entry; 1] {
    log.append(&batch("order", &[&format!("\"{SECRET}\""), "2"], false), 1).unwrap();
    let filler = format!("\"{}\"", "x".repeat(100_000));
    for number in 0..later {
        log.append(&batch(&format!("later-{number}"), &[&filler], false), 1).unwrap();
    }
    [Entry { body: "1".into(), ..log.read("order").unwrap().remove(0) }]
}

fn overwrite(log: &mut Sqlite, records: &[Entry]) {
    // The log's own thread may be reading.
    while !log.overwrite(records).unwrap() {}
}

fn bodies(log: &mut Sqlite, stream: &str) -> Vec<String> {
    log.read(stream).unwrap().into_iter().map(|entry| entry.body).collect()
}

#[test]
fn the_old_body_is_in_no_file_and_a_crash_loses_nothing() {
    // In the current segment, with the next one made, and in a segment that is released.
    for later in [0, 7, 40] {
        let scratch = Scratch::new();
        let mut log = scratch.open().unwrap();
        let records = with_secret(&mut log, later);
        assert!(has_secret(&scratch.dir));
        overwrite(&mut log, &records);
        assert!(!has_secret(&scratch.dir), "{later}");
        assert_eq!(bodies(&mut log, "order"), ["1", "2"]);
        let at_once = Scratch::image(&scratch.dir);
        assert_eq!(bodies(&mut at_once.open().unwrap(), "order"), ["1", "2"]);

        let long = format!("\"{}\"", "y".repeat(700_000));
        log.append(&batch("next", &[&long, "3"], true), 2).unwrap();
        let crashed = Scratch::image(&scratch.dir);
        let mut again = crashed.open().unwrap();
        assert_eq!(bodies(&mut again, "next"), [&*long, "3"]);
        assert_eq!(again.last_position(), log.last_position());
    }
}

#[test]
fn a_reader_delays_the_erasure_but_no_append() {
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    let records = with_secret(&mut log, 0);
    log.open_streams().unwrap();
    let reader = Connection::open(scratch.path("log.db")).unwrap();
    reader.execute_batch("BEGIN; SELECT count(*) FROM record").unwrap();
    assert!(!log.overwrite(&records).unwrap());
    log.append(&batch("next", &["3"], true), 2).unwrap();
    reader.execute_batch("COMMIT").unwrap();
    overwrite(&mut log, &records);
    assert!(!has_secret(&scratch.dir));
}

#[test]
fn a_database_from_before_the_erasure_is_refused() {
    let scratch = Scratch::new();
    scratch.open().unwrap().close().unwrap();
    let old = fs::read(scratch.path("log.db")).unwrap();
    let mut log = scratch.open().unwrap();
    let records = with_secret(&mut log, 0);
    overwrite(&mut log, &records);
    log.close().unwrap();
    fs::write(scratch.path("log.db"), old).unwrap();
    assert!(matches!(scratch.open(), Err(LogError::Lost { .. })));
}
