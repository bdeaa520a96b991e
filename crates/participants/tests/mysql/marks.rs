//! What marks prove: on the server that ran a branch, on a replica, after a restart, and after a
//! restore.

use std::{path::Path, time::Duration};

use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof},
};
use handfast_participants::{Branch, CLAIM_LASTS, Claim, Level, Mark, Participant};
use mysql_async::{Row, prelude::Queryable};
use xtask::{
    process::Interrupt,
    servers::{MARIADB, Options, Server, Servers},
};

use super::bed::{Mysql, bed};
use crate::conformance::{self, Bed, START, ask, branch, commit_work, until_known, work, yes};

const AMPLE: Duration = Duration::from_secs(30);

/// Servers of this test alone. They live as long as the test's thread.
pub fn servers(count: usize, arguments: &[&str]) -> Vec<Server> {
    let arguments = arguments.iter().map(|&one| one.into()).collect();
    let options = Options { arguments, ..Options::of(vec![MARIADB.in_this_round(); count]) };
    Servers::start(&options, &Interrupt::default()).unwrap().0
}

/// Kills a server, and not in the second in which it started: that is how exactly it tells since
/// when it runs.
async fn kill(server: &mut Server, bed: &Mysql) {
    let uptime = "SHOW GLOBAL STATUS WHERE Variable_name = 'Uptime' AND Value > 1";
    let mut conn = bed.connect().await;
    while conn.query_first::<Row, _>(uptime).await.unwrap().is_none() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    server.crash().unwrap();
}

async fn held(db: &dyn Participant, bed: &Mysql, key: i64) -> (BranchId, Proof) {
    let id = branch(bed);
    let proof = yes(db.hold(ask(&id), work([bed.add(key, 1)]), AMPLE).await);
    (id, proof)
}

async fn commit_held(db: &dyn Participant, (id, proof): &(BranchId, Proof)) -> Ack {
    until_known(async || db.commit_one_phase(id.clone(), proof.clone()).await).await
}

fn is_broken(ack: &Ack, word: &str) {
    assert!(matches!(ack, Ack::Broken(why) if why.contains(word)), "{ack:?}");
}

/// A crash ends a branch whose commit was not sent, and that is said by itself; what was committed
/// before is known to be.
#[tokio::test]
async fn a_restarted_server_tells_what_became_of_held_branches() {
    let mut server = servers(1, &[]).remove(0);
    let bed = Mysql::new(server.url.clone()).await;
    let db = bed.participant(4);
    let (done, open) = (held(&*db, &bed, 1).await, held(&*db, &bed, 2).await);
    assert_eq!(commit_held(&*db, &done).await, Ack::Finished);
    let before = db.in_doubt().await.unwrap().server;
    kill(&mut server, &bed).await;
    server.restart().unwrap();
    for db in [db, bed.participant(4)] {
        assert_eq!(commit_held(&*db, &done).await, Ack::Finished);
        let ack = commit_held(&*db, &open).await;
        assert!(matches!(ack, Ack::Heuristic(_)), "{ack:?}");
        let after = db.in_doubt().await.unwrap().server;
        assert!(after.is_some() && after != before, "{after:?}");
    }
}

/// A server that was put back to an older state lacks what was committed since. Nobody is told that
/// it was rolled back, however long the server goes on from there.
#[tokio::test]
async fn restored_data_are_found_to_be_older() {
    let mut server = servers(1, &[]).remove(0);
    let bed = Mysql::new(server.url.clone()).await;
    let db = bed.participant(4);
    let first = held(&*db, &bed, 1).await;
    assert_eq!(commit_held(&*db, &first).await, Ack::Finished);
    let (data, copy) = (server.directory().join("data"), server.directory().join("copy"));
    kill(&mut server, &bed).await;
    copy_all(&data, &copy);
    server.restart().unwrap();

    let lost = held(&*db, &bed, 2).await;
    assert_eq!(commit_held(&*db, &lost).await, Ack::Finished);
    let prepared = branch(&bed);
    let proof = yes(db.prepare(ask(&prepared), work([bed.add(3, 1)]), AMPLE).await);
    assert_eq!(db.commit(prepared.clone(), proof.clone()).await, Ack::Finished);
    kill(&mut server, &bed).await;
    std::fs::remove_dir_all(&data).unwrap();
    copy_all(&copy, &data);
    server.restart().unwrap();

    for _ in 0..2 {
        is_broken(&commit_held(&*db, &lost).await, "older");
        is_broken(&db.commit(prepared.clone(), proof.clone()).await, "older");
        let both = vec![first.clone(), lost.clone(), (prepared.clone(), proof.clone())];
        let marks = db.marks(both).await.unwrap();
        assert_eq!(marks, [Mark::Present, Mark::Missing, Mark::Missing]);
        let next = held(&*db, &bed, 4).await;
        assert_eq!(commit_held(&*db, &next).await, Ack::Finished);
    }
}

fn copy_all(from: &Path, to: &Path) {
    assert!(
        handfast_testkit::system_command("cp")
            .arg("-a")
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );
}

/// The address moves to a replica that is behind: what it lacks is unknown there, and found once it
/// has caught up.
#[tokio::test]
async fn a_replica_that_is_behind_proves_no_rollback() {
    let mut both = servers(1, &["--log-bin=log", "--server-id=1", "--binlog-format=ROW"]);
    both.extend(servers(1, &["--log-bin=log", "--server-id=2", "--binlog-format=ROW"]));
    let [primary, replica] = &both[..] else { panic!("two were started") };
    let bed = Mysql::new(primary.url.clone()).await;
    let port = primary.url.rsplit(['/', ':']).nth(1).unwrap();
    let mut there = super::bed::connect(&replica.url, None).await;
    let follow = match bed.is_mariadb().await {
        true => format!(
            "CHANGE MASTER TO master_host = '127.0.0.1', master_port = {port}, \
             master_user = 'root', master_use_gtid = slave_pos"
        ),
        false => format!(
            "CHANGE REPLICATION SOURCE TO source_host = '127.0.0.1', source_port = {port}, \
             source_user = 'root'"
        ),
    };
    there.query_drop(format!("{follow}; START REPLICA")).await.unwrap();
    let db = bed.participant(4);
    let first = held(&*db, &bed, 1).await;
    assert_eq!(commit_held(&*db, &first).await, Ack::Finished);
    let look = format!("SELECT v FROM {}.t WHERE id = 1", bed.db);
    while there.query_first(&look).await.ok().flatten() != Some(START + 1) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    there.query_drop("STOP REPLICA SQL_THREAD").await.unwrap();
    let behind = held(&*db, &bed, 2).await;
    assert_eq!(commit_held(&*db, &behind).await, Ack::Finished);

    let moved = bed.open(|settings| {
        settings.url = settings.url.replace(port, replica.url.rsplit(['/', ':']).nth(1).unwrap())
    });
    assert_eq!(commit_held(&*moved, &first).await, Ack::Finished);
    let name = if bed.is_mariadb().await { "server_id" } else { "server_uuid" };
    let name = there.query_first(format!("SELECT CONCAT('this is server ', @@{name})")).await;
    let name: String = name.unwrap().unwrap();
    is_broken(&commit_held(&*moved, &behind).await, &name);
    assert_eq!(moved.marks(vec![behind.clone()]).await.unwrap(), [Mark::Missing]);
    there.query_drop("START REPLICA SQL_THREAD").await.unwrap();
    while commit_held(&*moved, &behind).await != Ack::Finished {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Marks are found by branch and by transaction, and only once they are committed.
#[tokio::test]
async fn marks_tell_what_is_committed() {
    let Some(bed) = bed("marks_tell_what_is_committed").await else { return };
    let db = bed.participant(4);
    assert_eq!(db.marks_of("order-1".into()).await.unwrap(), [], "there is no table yet");
    let ids = [branch(&bed), branch(&bed), branch(&bed)];
    let mut proofs = Vec::new();
    for (key, id) in (1..).zip(&ids) {
        let branch = Branch { id: id.clone(), gid: "order-1".into() };
        proofs.push(yes(db.prepare(branch, work([bed.add(key, 1)]), AMPLE).await));
    }
    assert_eq!(db.commit(ids[0].clone(), proofs[0].clone()).await, Ack::Finished);
    assert_eq!(db.abort(ids[1].clone(), proofs[1].clone()).await, Ack::Finished);
    let all: Vec<_> = ids.iter().cloned().zip(proofs.iter().cloned()).collect();
    let marks = db.marks(all.clone()).await.unwrap();
    assert_eq!(marks, [Mark::Present, Mark::Missing, Mark::Unknown], "the last is in doubt");
    let marks = db.marks(vec![(ids[1].clone(), Proof::default())]).await.unwrap();
    assert_eq!(marks, [Mark::Unknown], "it may have left none");
    assert_eq!(db.marks_of("order-1".into()).await.unwrap(), [ids[0].clone()]);
    assert_eq!(db.marks_of("order-2".into()).await.unwrap(), []);
    assert_eq!(db.marks_since(0, 9).await.unwrap(), [(ids[0].clone(), "order-1".into())]);
    assert_eq!(db.marks_since(2_100_000_000_000, 9).await.unwrap(), []);
    assert_eq!(db.abort(ids[2].clone(), proofs[2].clone()).await, Ack::Finished);
    bed.sql(&format!("DROP TABLE {}.handfast_marker", bed.db)).await;
    assert_eq!(db.marks(all).await.unwrap(), [Mark::Unknown; 3]);
}

/// A table of the first released form is extended where that is allowed, and used where not.
#[tokio::test]
async fn a_marker_table_without_gids_is_used() {
    let Some(bed) = bed("a_marker_table_without_gids_is_used").await else { return };
    let table = format!("{}.handfast_marker", bed.db);
    let make = format!(
        "CREATE TABLE {table} (branch VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL \
         PRIMARY KEY, at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP, KEY (at)) ENGINE = InnoDB"
    );
    bed.sql(&make).await;
    let user = format!("plain{}", bed.db);
    bed.sql(&format!(
        "CREATE USER '{user}'@'%'; GRANT SELECT, INSERT, UPDATE, DELETE ON {}.* TO '{user}'@'%'",
        bed.db
    ))
    .await;
    if !bed.is_mariadb().await {
        bed.sql(&format!("GRANT XA_RECOVER_ADMIN ON *.* TO '{user}'@'%'")).await;
    }
    let plain = bed.open(|settings| {
        let (_, server) = settings.url.rsplit_once('@').expect("an address with a user");
        settings.url = format!("mysql://{user}@{server}");
    });
    let one = held(&*plain, &bed, 1).await;
    assert_eq!(commit_held(&*plain, &one).await, Ack::Finished);
    assert_eq!(plain.marks(vec![one.clone()]).await.unwrap(), [Mark::Present]);
    assert_eq!(plain.marks_of(one.0.to_string().into()).await.unwrap(), []);
    let found = plain.check().await;
    let told = found.iter().find(|one| one.code == "marks_without_gid").expect("it is told");
    assert_eq!(told.level, Level::Warning);
    bed.sql(&told.cure).await;
    assert!(plain.check().await.iter().all(|one| one.code != "marks_without_gid"));
    let two = held(&*plain, &bed, 2).await;
    assert_eq!(commit_held(&*plain, &two).await, Ack::Finished);
    assert_eq!(plain.marks_of(two.0.to_string().into()).await.unwrap(), [two.0]);
    // Back to the old form while the adapter runs: it notices, and adds the column itself.
    bed.sql(&format!("DROP TABLE {table}; {make}")).await;
    let db = bed.participant(4);
    let three = held(&*db, &bed, 3).await;
    assert_eq!(commit_held(&*db, &three).await, Ack::Finished);
    assert_eq!(db.marks_of(three.0.to_string().into()).await.unwrap(), [three.0]);
    bed.sql(&format!("DROP USER '{user}'@'%'")).await;
}

/// The claims of a node do not stand in each other's way, though names of locks hold for the whole
/// server.
#[tokio::test]
async fn a_node_claims_each_of_its_resources() {
    let Some(bed) = bed("a_node_claims_each_of_its_resources").await else { return };
    let Some(other) = super::bed::bed("the other database").await else { return };
    let open = || {
        let there = other.settings().url;
        let second_name = bed.open(|settings| settings.name = "second".into());
        [
            bed.participant(2),
            second_name,
            bed.open(|settings| {
                settings.name = "third".into();
                settings.url = there;
            }),
        ]
    };
    let (node, copy) = (open(), open());
    for _ in 0..2 {
        for db in &node {
            assert_eq!(db.claim().await.unwrap(), Claim::Ours);
        }
        for db in &copy {
            assert!(matches!(db.claim().await.unwrap(), Claim::Others(_)));
        }
    }
}

#[tokio::test]
async fn a_later_start_is_found() {
    let Some(bed) = bed("a_later_start_is_found").await else { return };
    let open = |start| bed.open(|settings| settings.start = start);
    conformance::a_later_start_is_found(&bed, open).await;
}

#[tokio::test]
async fn starts_that_work_side_by_side_leave_a_row() {
    let Some(bed) = bed("starts_that_work_side_by_side_leave_a_row").await else { return };
    bed.participant(2).check().await;
    let count =
        format!("SELECT COUNT(*) FROM {}.handfast_marker WHERE branch LIKE 'start%'", bed.db);
    for round in 0..10 {
        let starts = [1, 2].map(|at| bed.open(|settings| settings.start.number = 2 * round + at));
        let commit = |at: usize| commit_work(&*starts[at], &bed, work([bed.add(1, 1)]));
        assert_eq!(tokio::join!(commit(0), commit(1)), (Ok(()), Ok(())));
        assert_ne!(bed.number(&count).await, Some(0), "round {round}");
    }
}

/// One adapter of a cluster has the server. It keeps the claim by asking, and loses it when it is
/// silent; the claim takes no place from work.
#[tokio::test]
async fn one_node_claims_a_server() {
    let Some(bed) = bed("one_node_claims_a_server").await else { return };
    let (first, copy) = (bed.participant(2), bed.participant(2));
    let since = tokio::time::Instant::now();
    while since.elapsed() < CLAIM_LASTS + Duration::from_secs(1) {
        assert_eq!(first.claim().await.unwrap(), Claim::Ours);
        let other = copy.claim().await.unwrap();
        assert!(matches!(&other, Claim::Others(who) if who.contains(&bed.db)), "{other:?}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let one = held(&*first, &bed, 1).await;
    assert_eq!(commit_held(&*first, &one).await, Ack::Finished);
    assert_eq!(bed.sessions().await, 3);
    // A cut connection is no lost claim.
    bed.kill().await;
    assert_eq!(first.claim().await.unwrap(), Claim::Ours);
    // The first falls silent, without a word.
    let silent = tokio::time::Instant::now();
    while copy.claim().await.unwrap() != Claim::Ours {
        assert!(silent.elapsed() < AMPLE, "a silent node keeps its claim");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert!(matches!(first.claim().await.unwrap(), Claim::Others(_)));
}
