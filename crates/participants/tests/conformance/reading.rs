//! Readers of snapshots.

use std::time::Duration;

use handfast_core::{
    vote::{Ack, Cause, Refusal},
    work::{Param, Rows, Sql, Statement, Work},
};
use handfast_participants::{Participant, Reader};

use super::{AMPLE, Bed, START, ask, branch, commit_work, plain, sql, work, yes};

/// A reader whose snapshot is open.
pub async fn snapshot(db: &dyn Participant) -> Box<dyn Reader> {
    let mut reader = db.reader(AMPLE).await.unwrap();
    reader.open(&[], AMPLE).await.unwrap();
    reader
}

/// The first value that a statement returns in a snapshot.
pub async fn first(reader: &mut dyn Reader, statement: Statement) -> Result<Param, Refusal> {
    let work = work([Statement { returns: true, ..statement }]);
    let rows: Vec<Rows> = reader.read(0, &work, AMPLE).await?;
    Ok(rows[0].rows[0][0].clone())
}

/// Requires that a snapshot refuses a statement with this code, for good. Answers the message.
pub async fn not_read(db: &dyn Participant, statement: Statement, code: &str) -> String {
    let text = statement.text.clone();
    let read = snapshot(db).await.read(0, &work([statement]), AMPLE).await;
    let why = read.expect_err(&text);
    assert_eq!((why.code.as_str(), why.cause.retryable()), (code, false), "{text}: {why:?}");
    why.message
}

/// The snapshot is that of `open`: neither of the connection, nor of the first statement.
pub async fn a_reader_sees_one_state_and_delays_nobody(bed: &dyn Bed) {
    let db = bed.participant(2);
    let mut reader = db.reader(AMPLE).await.unwrap();
    commit_work(&*db, bed, work([bed.add(1, 1)])).await.unwrap();
    let id = branch(bed);
    let proof = yes(db.prepare(ask(&id), work([bed.add(1, 10)]), AMPLE).await);
    reader.open(&[], AMPLE).await.unwrap();
    assert_eq!(db.commit(id, proof).await, Ack::Finished);
    for _ in 0..2 {
        assert_eq!(first(&mut *reader, bed.read(1)).await, Ok(Param::Int(START + 1)));
        commit_work(&*db, bed, work([bed.add(1, 100)])).await.unwrap();
    }
    drop(reader);
    assert_eq!(first(&mut *snapshot(&*db).await, bed.read(1)).await, Ok(Param::Int(START + 211)));
}

/// Besides, it checks what branches check.
pub async fn a_reader_neither_writes_nor_locks(bed: &dyn Bed) {
    let db = bed.participant(2);
    let locking = Statement { text: bed.read(1).text + " FOR UPDATE", ..bed.read(1) };
    for statement in [
        bed.add(1, 1),
        bed.insert(99, 1),
        locking,
        plain("COMMIT"),
        plain("CREATE TABLE hf_never (a int)"),
        plain("SET TRANSACTION READ WRITE"),
        plain("SET TRANSACTION ISOLATION LEVEL READ COMMITTED"),
    ] {
        not_read(&*db, statement, "sql_not_allowed").await;
    }
    not_read(&*db, Statement { rows: Some(2), ..bed.read(1) }, "rows_mismatch").await;
    not_read(&*db, Statement { params: Vec::new(), ..bed.read(1) }, "sql_parameter").await;
    not_read(&*db, plain("SELECT a FROM hf_never"), "sql_syntax").await;
    let large = Statement { returns: true, ..plain("SELECT repeat('a', 1100000)") };
    not_read(&*db, large, "result_too_large").await;
    commit_work(&*db, bed, work([bed.add(1, 1)])).await.unwrap();
    assert_eq!((bed.value(1).await, bed.value(99).await), (Some(START + 1), None));
}

pub async fn readers_have_a_limit_of_their_own(bed: &dyn Bed) {
    let db = bed.participant(2);
    let (one, _others) = (snapshot(&*db).await, [snapshot(&*db).await, snapshot(&*db).await]);
    assert_eq!(db.readers_max(), Some(3));
    let fourth = db.reader(Duration::from_millis(50)).await.err().expect("there are only three");
    assert_eq!((fourth.code.as_str(), fourth.cause), ("timeout", Cause::Passing));
    commit_work(&*db, bed, work([bed.add(1, 1)])).await.unwrap();
    drop(one);
    assert_eq!(first(&mut *snapshot(&*db).await, bed.read(1)).await, Ok(Param::Int(START + 1)));
}

pub async fn a_report_is_bounded_by_its_branch(bed: &dyn Bed) {
    let db = bed.participant(2);
    let report = Work::Sql(Sql { statement_timeout_ms: Some(200), ..sql([bed.sleep(20.0)]) });
    let mut reader = snapshot(&*db).await;
    assert_eq!(reader.read(0, &report, AMPLE).await.unwrap_err().code, "statement_timeout");
    assert!(first(&mut *reader, bed.read(1)).await.is_err(), "its snapshot is gone");
}

/// `running` counts the statements of the bed that sleep.
pub async fn a_dropped_reader_stops_its_statement(bed: &dyn Bed, running: impl AsyncFn() -> i64) {
    let db = bed.participant(2);
    let until = async |count| {
        while running().await != count {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let mut reader = snapshot(&*db).await;
    let report = Work::Sql(Sql { statement_timeout_ms: Some(600_000), ..sql([bed.sleep(601.0)]) });
    tokio::select! {
        read = reader.read(0, &report, AMPLE) => panic!("it ended: {read:?}"),
        () = until(1) => {}
    }
    drop(reader);
    tokio::time::timeout(AMPLE, until(0)).await.expect("it still runs");
}

/// `sessions` counts those of the bed's adapters.
pub async fn dead_connections_are_replaced(bed: &dyn Bed, sessions: impl AsyncFn() -> i64) {
    let db = bed.participant(2);
    commit_work(&*db, bed, work([bed.add(1, 1)])).await.unwrap();
    while sessions().await > 0 {
        bed.kill().await;
    }
    assert_eq!(first(&mut *snapshot(&*db).await, bed.read(1)).await, Ok(Param::Int(START + 1)));
}
