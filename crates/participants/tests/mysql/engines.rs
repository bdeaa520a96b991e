//! Tables that do not roll back.

use std::time::Duration;

use handfast_core::vote::{Ack, Cause::Request, Proof, Vote};
use handfast_participants::{Level, Mark};

use super::bed::{bed, root_bed};
use crate::conformance::{Bed, START, ask, branch, no, plain, refused, work, yes};

const AMPLE: Duration = Duration::from_secs(30);

/// Whatever writes to one is refused before it runs, and the table is named.
#[tokio::test]
async fn tables_that_do_not_roll_back_are_not_written_to() {
    let Some(bed) = root_bed("tables_that_do_not_roll_back_are_not_written_to").await else {
        return;
    };
    let name = &bed.db;
    for make in [
        "CREATE TABLE {0}.m (id INT PRIMARY KEY, v INT) ENGINE = MyISAM",
        "INSERT INTO {0}.m VALUES (1, 1)",
        "CREATE TABLE {0}.logged (id INT PRIMARY KEY) ENGINE = InnoDB",
        "CREATE VIEW {0}.seen AS SELECT id, v FROM {0}.m",
        "CREATE TRIGGER {0}.logs AFTER INSERT ON {0}.logged FOR EACH ROW \
         INSERT INTO m VALUES (NEW.id, 0)",
        "CREATE FUNCTION {0}.counted() RETURNS INT DETERMINISTIC MODIFIES SQL DATA BEGIN \
         UPDATE m SET v = v + 1; RETURN 1; END",
        "CREATE PROCEDURE {0}.adds() INSERT INTO logged VALUES (7)",
    ] {
        bed.sql(&make.replace("{0}", name)).await;
    }
    let db = bed.participant(4);
    for text in [
        "UPDATE m SET v = 5 WHERE id = 1",
        "INSERT INTO m VALUES (2, 2)",
        "DELETE FROM seen",
        "INSERT INTO logged VALUES (3)",
        "SELECT counted()",
        "CALL adds()",
    ] {
        let work = work([bed.add(1, 1), plain(text)]);
        let refusal = no(db.prepare(ask(&branch(&bed)), work, AMPLE).await);
        assert_eq!((refusal.code.as_str(), refusal.cause), ("sql_not_allowed", Request), "{text}");
        assert!(refusal.message.contains("`m` (MyISAM)"), "{}", refusal.message);
    }
    assert_eq!(bed.number(&format!("SELECT SUM(v) FROM {name}.m")).await, Some(1));
    // It may be read.
    let id = branch(&bed);
    let read = work([plain("INSERT INTO t SELECT id + 100, v FROM m")]);
    let proof = yes(db.prepare(ask(&id), read, AMPLE).await);
    assert_eq!(db.commit(id, proof).await, Ack::Finished);
    let found = db.check().await;
    let told = found.iter().find(|one| one.code == "table_engine").expect("it is told");
    assert_eq!(told.level, Level::Warning);
    bed.sql(&told.cure).await;
    // Mended, it is taken at once.
    let id = branch(&bed);
    let proof =
        yes(db.prepare(ask(&id), work([plain("INSERT INTO logged VALUES (3)")]), AMPLE).await);
    assert_eq!(db.abort(id, proof).await, Ack::Finished);
}

/// A trigger keeps only its own event from a table.
#[tokio::test]
async fn a_trigger_that_archives_deletions_lets_others_write() {
    let case = "a_trigger_that_archives_deletions_lets_others_write";
    let Some(bed) = root_bed(case).await else { return };
    for make in [
        "CREATE TABLE {0}.archive (id BIGINT) ENGINE = MyISAM",
        "CREATE VIEW {0}.seen AS SELECT id, v FROM {0}.t",
        "CREATE TRIGGER {0}.archives AFTER DELETE ON {0}.t FOR EACH ROW \
         INSERT INTO archive VALUES (OLD.id)",
    ] {
        bed.sql(&make.replace("{0}", &bed.db)).await;
    }
    let db = bed.participant(4);
    for text in ["DELETE FROM t WHERE id = 1", "DELETE FROM seen", "REPLACE INTO t VALUES (1, 1)"] {
        refused(&*db, &bed, work([plain(text)]), "sql_not_allowed", Request).await;
    }
    let id = branch(&bed);
    let writes = [
        plain("UPDATE t SET v = v + 1 WHERE id = 1"),
        plain("UPDATE seen SET v = v + 1 WHERE id = 1"),
        plain("INSERT INTO t VALUES (1, 1) ON DUPLICATE KEY UPDATE v = v + 1"),
    ];
    let proof = yes(db.prepare(ask(&id), work(writes), AMPLE).await);
    assert_eq!(db.commit(id, proof).await, Ack::Finished);
    assert_eq!(bed.value(1).await, Some(START + 3));
}

/// What a procedure writes to its own temporary table goes with the session, whatever the engine.
#[tokio::test]
async fn procedures_may_use_temporary_tables() {
    let Some(bed) = bed("procedures_may_use_temporary_tables").await else { return };
    bed.sql(&format!(
        "CREATE PROCEDURE {0}.transfer() BEGIN \
         CREATE TEMPORARY TABLE steps (v INT) ENGINE = MEMORY; INSERT INTO steps VALUES (1); \
         UPDATE t SET v = v + (SELECT SUM(v) FROM steps) WHERE id = 1; END",
        bed.db
    ))
    .await;
    if bed.detaches().await {
        // Where a session lets go of what it prepared, it cannot have temporary tables there.
        let call = work([plain("CALL transfer()")]);
        return refused(&*bed.participant(4), &bed, call, "sql_not_allowed", Request).await;
    }
    for other in [false, true] {
        if other {
            bed.sql(&format!("CREATE TABLE {}.m (id INT) ENGINE = MyISAM", bed.db)).await;
        }
        let db = bed.participant(4);
        for commit in [false, true] {
            let id = branch(&bed);
            let proof = yes(db.prepare(ask(&id), work([plain("CALL transfer()")]), AMPLE).await);
            let ack = if commit { db.commit(id, proof).await } else { db.abort(id, proof).await };
            assert_eq!(ack, Ack::Finished);
        }
    }
    assert_eq!(bed.value(1).await, Some(START + 2));
}

/// What no look at the text can find is told truthfully afterwards.
#[tokio::test]
async fn what_stays_is_said_to_stay() {
    let Some(bed) = bed("what_stays_is_said_to_stay").await else { return };
    let (name, db) = (&bed.db, bed.participant(4));
    let id = branch(&bed);
    let proof = yes(db.prepare(ask(&id), work([bed.add(1, 1)]), AMPLE).await);
    assert_eq!(db.abort(id, proof).await, Ack::Finished);
    // Made after the adapter has looked.
    bed.sql(&format!("CREATE TABLE {name}.late (id INT) ENGINE = MyISAM")).await;
    let write = || plain("INSERT INTO late VALUES (1)");
    let refusal =
        no(db.prepare(ask(&branch(&bed)), work([write(), plain("SELECT nothing")]), AMPLE).await);
    assert!(refusal.message.contains("is still there"), "{}", refusal.message);
    let id = branch(&bed);
    let prepared = db.prepare(ask(&id), work([bed.add(1, 1), write()]), AMPLE).await;
    if let (Vote::Yes(proof), true) = (prepared.vote, bed.is_mariadb().await) {
        let ack = db.abort(id, proof).await;
        assert!(matches!(&ack, Ack::Heuristic(why) if why.contains("still there")), "{ack:?}");
    }
    assert_eq!(bed.value(1).await, Some(START));
}

/// A marker table that does not roll back would prove what never happened.
#[tokio::test]
async fn marks_must_roll_back() {
    let Some(bed) = bed("marks_must_roll_back").await else { return };
    let make = "(branch VARCHAR(64) PRIMARY KEY, at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP)";
    bed.sql(&format!("CREATE TABLE {}.handfast_marker {make} ENGINE = MyISAM", bed.db)).await;
    let db = bed.participant(4);
    let cause = handfast_core::vote::Cause::Passing;
    refused(&*db, &bed, work([bed.add(1, 1)]), "sql_error", cause).await;
    let found = db.check().await;
    let told = found.iter().find(|one| one.level == Level::Error).expect("it is told");
    assert_eq!(told.code, "marker_engine");
    bed.sql(&told.cure).await;
    let id = branch(&bed);
    let proof = yes(db.prepare(ask(&id), work([bed.add(1, 1)]), AMPLE).await);
    assert_eq!(db.commit(id, proof).await, Ack::Finished);
}

/// A marker table that is made anew, by another name, lacks every mark. That tells nothing of
/// branches that are older; of later ones it does. One of the first released form knows them.
#[tokio::test]
async fn another_marker_table_loses_no_commits() {
    let Some(bed) = root_bed("another_marker_table_loses_no_commits").await else { return };
    let make = "(branch VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY, \
                at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP, KEY (at))";
    bed.sql(&format!(
        "CREATE TABLE {0}.handfast_marker {make}; INSERT INTO {0}.handfast_marker \
         VALUES ('hf1_{1}_7_7_0', NOW() - INTERVAL 1 HOUR)",
        bed.db, bed.name
    ))
    .await;
    let db = bed.participant(4);
    let (done, lost) = (branch(&bed), branch(&bed));
    let proof = yes(db.prepare(ask(&done), work([bed.add(1, 1)]), AMPLE).await);
    assert_eq!(db.commit(done.clone(), proof.clone()).await, Ack::Finished);
    let began_s = bed.number("SELECT UNIX_TIMESTAMP() - 1800").await.unwrap();
    let earlier = Proof(format!("my:{began_s}"));
    let both = vec![(done.clone(), proof.clone()), (lost, earlier)];
    assert_eq!(db.marks(both.clone()).await.unwrap(), [Mark::Present, Mark::Missing]);
    // Times are told by the second.
    tokio::time::sleep(Duration::from_millis(1100)).await;
    let new = bed.open(|settings| settings.marker_table = "marks".into());
    assert_eq!(new.marks(both.clone()).await.unwrap(), [Mark::Unknown; 2], "there is no table yet");
    let undone = branch(&bed);
    let young = yes(new.prepare(ask(&undone), work([bed.add(1, 1)]), AMPLE).await);
    assert_eq!(new.abort(undone.clone(), young.clone()).await, Ack::Finished);
    assert_eq!(new.marks(both).await.unwrap(), [Mark::Unknown; 2]);
    assert_eq!(new.marks(vec![(undone.clone(), young.clone())]).await.unwrap(), [Mark::Missing]);
    let ack = new.commit(done, proof).await;
    assert!(matches!(&ack, Ack::Broken(why) if why.contains("`marker_table`")), "{ack:?}");
    // The old table is used again. It is older than the branch, and still tells nothing of it.
    assert_eq!(db.marks(vec![(undone.clone(), young.clone())]).await.unwrap(), [Mark::Unknown]);
    let ack = db.commit(undone, young).await;
    assert!(matches!(&ack, Ack::Broken(why) if why.contains("may be in marks")), "{ack:?}");
}
