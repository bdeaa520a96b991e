//! Records that do not fit the state of their machine.

use std::sync::{Arc, mpsc};

use handfast_core::machine::Summary;
use handfast_log::{Batch, Change, Log, LogError, Memory};
use handfast_runtime::Partition;

use crate::counter::{Counter, Effect, Input, Record, open, sum, to, turn};

#[test]
fn a_new_misfit_stops_only_its_machine() {
    let (mut partition, _) = open(Memory::default());
    let (report, reported) = mpsc::channel();
    partition.on_misfit(Arc::new(move |stream, _| report.send(stream.to_string()).unwrap()));
    let additions = [("bad", 1), ("bad", i64::MAX), ("bad", 2), ("good", 5)];
    let inputs = additions.map(|(stream, by)| to(stream, Input::Add(by)));
    let mut staged = partition.stage(inputs).unwrap();
    assert_eq!(staged.take_refused()[0].input.input, Input::Add(2));
    assert_eq!(partition.commit(staged, 1).unwrap(), [("good".into(), Effect::Tell(5))]);
    partition.retire();

    assert_eq!(turn(&mut partition, [to("bad", Input::Ask)]).unwrap(), []);
    assert!(partition.machine("bad").is_none());
    assert!(matches!(partition.look("bad"), Err(LogError::DamagedStream { .. })));
    assert_eq!(Vec::from_iter(reported.try_iter()), ["bad"]);
    let (mut restarted, _) = open(partition.log_ref().clone());
    assert_eq!([sum(&mut restarted, "bad"), sum(&mut restarted, "good")], [Some(1), Some(5)]);
}

#[test]
fn its_whole_step_is_dropped_but_no_earlier_one() {
    let (mut partition, _) = open(Memory::default());
    partition.on_misfit(Arc::new(|_, _| {}));
    turn(&mut partition, [to("bad", Input::Add(1))]).unwrap();
    turn(&mut partition, [to("bad", Input::Note(2))]).unwrap();
    let staged = partition.stage_step(&"bad".into(), |_, _, out| {
        // This record fits, and would close the stream.
        out.force(Record::Added { by: 1 });
        out.effect(Effect::Tell(4));
        out.force(Record::Added { by: i64::MAX });
    });
    assert_eq!(partition.commit(staged.unwrap().unwrap(), 1).unwrap(), []);
    partition.retire();
    partition.flush(1).unwrap();
    assert_eq!(open(partition.log_ref().clone()).1, [("bad".into(), Effect::Restarted(3))]);
}

#[test]
fn without_a_listener_it_breaks_the_partition() {
    let (mut partition, _) = open(Memory::default());
    turn(&mut partition, [to("bad", Input::Add(1))]).unwrap();
    let error = turn(&mut partition, [to("bad", Input::Add(i64::MAX))]).unwrap_err();
    assert!(error.to_string().contains("`bad` does not fit its state (overflow)"), "{error}");
    assert!(matches!(partition.flush(1), Err(LogError::Broken)));
}

#[test]
fn one_in_the_log_damages_only_its_stream() {
    let mut batch = Batch::default();
    for (stream, last) in [("bad", i64::MAX), ("good", 2)] {
        batch.push(Change {
            stream: stream.into(),
            records: [1, last].map(|by| format!(r#"{{"kind":"Added","by":{by}}}"#)).into(),
            snapshot: false,
            open: true,
            kept: false,
            summary: Summary::default(),
        });
    }
    let mut log = Memory::default();
    log.append(&batch, 1).unwrap();
    let (mut partition, staged, damaged) = Partition::<Counter, _>::open_undamaged(log).unwrap();
    assert!(damaged[0].to_string().contains("`bad`, does not fit"), "{damaged:?}");
    assert_eq!(partition.commit(staged, 1).unwrap(), [("good".into(), Effect::Restarted(3))]);
}
