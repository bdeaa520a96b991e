//! Marks: what they prove, and who may claim a database.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof, Vote},
    work::Statement,
};
use handfast_participants::{Claim, Mark, Participant};

use super::bed::{Postgres, bed, connect};
use crate::conformance::{self, AMPLE, Bed, START, ask, branch, no, plain, until_known, work, yes};

async fn prepared(db: &Arc<dyn Participant>, bed: &Postgres) -> (BranchId, Proof) {
    let id = branch(bed);
    let proof = yes(db.prepare(ask(&id), work([bed.add(1, 1)]), AMPLE).await);
    (id, proof)
}

#[tokio::test]
async fn committed_branches_leave_a_mark_and_others_do_not() {
    let Some(bed) = bed("marks").await else { return };
    let db = bed.participant(3);
    let held = branch(&bed);
    let held_proof = yes(db.hold(ask(&held), work([bed.add(1, 1)]), AMPLE).await);
    assert_eq!(db.commit_one_phase(held.clone(), held_proof.clone()).await, Ack::Finished);
    let (done, done_proof) = prepared(&db, &bed).await;
    assert_eq!(db.commit(done.clone(), done_proof.clone()).await, Ack::Finished);
    let (undone, undone_proof) = prepared(&db, &bed).await;
    assert_eq!(db.abort(undone.clone(), undone_proof.clone()).await, Ack::Finished);
    let (open, open_proof) = prepared(&db, &bed).await;
    let read = branch(&bed);
    assert_eq!(db.hold(ask(&read), work([bed.read(1)]), AMPLE).await.vote, Vote::ReadOnly);

    let asked = vec![
        (held.clone(), held_proof),
        (undone, undone_proof.clone()),
        (done.clone(), done_proof),
        (open.clone(), open_proof.clone()),
        (read, Proof::default()),
        // From before there were marks.
        (branch(&bed), Proof("pg:1.00000001:1".into())),
    ];
    let marks = db.marks(asked).await.unwrap();
    let wanted =
        [Mark::Present, Mark::Missing, Mark::Present, Mark::Unknown, Mark::Unknown, Mark::Unknown];
    assert_eq!(marks, wanted);
    let named = |id: &BranchId| Arc::from(id.to_string());
    let since = db.marks_since(0, 9).await.unwrap();
    assert_eq!(since, [&held, &done].map(|id| (id.clone(), id.to_string())));
    assert_eq!(db.marks_since(2_100_000_000_000, 9).await.unwrap(), []);
    assert_eq!(db.marks_of(named(&done)).await.unwrap(), [done]);
    assert_eq!(db.marks_of(named(&held)).await.unwrap(), [held]);
    assert_eq!(db.marks_of(named(&open)).await.unwrap(), []);
    assert_eq!(db.commit(open, open_proof).await, Ack::Finished);
}

/// A marker table that is made anew, by another name or on another search path, lacks every mark.
/// That tells nothing of branches that are older; of later ones it does.
#[tokio::test]
async fn another_marker_table_loses_no_commits() {
    let Some(bed) = bed("another").await else { return };
    let old = bed.participant(2);
    let (done, proof) = prepared(&old, &bed).await;
    assert_eq!(old.commit(done.clone(), proof.clone()).await, Ack::Finished);
    // Times are told by the second.
    tokio::time::sleep(Duration::from_millis(1600)).await;
    let role = format!("{}_role", bed.table());
    let make = format!(
        "CREATE SCHEMA {role}; CREATE ROLE {role} LOGIN SUPERUSER; \
         ALTER ROLE {role} SET search_path = {role}, public"
    );
    bed.client.batch_execute(&make).await.unwrap();
    let renamed = bed.open(|settings| settings.marker_table = format!("{role}_marks"));
    let moved = bed.open(|settings| settings.url = bed.url_for(&role, None));
    // The search path finds the old table as long as there is no other.
    bed.client
        .batch_execute(&format!(
            "CREATE TABLE {role}.handfast_marker \
             (branch text, gid text, at timestamptz DEFAULT now())"
        ))
        .await
        .unwrap();
    let tables = [format!("public.{role}_marks"), format!("{role}.handfast_marker")];
    for (db, table) in [renamed, moved].into_iter().zip(tables) {
        let (undone, young) = prepared(&db, &bed).await;
        assert_eq!(db.abort(undone.clone(), young.clone()).await, Ack::Finished);
        let both = vec![(done.clone(), proof.clone()), (undone.clone(), young.clone())];
        assert_eq!(db.marks(both).await.unwrap(), [Mark::Unknown, Mark::Missing]);
        let ack = db.commit(done.clone(), proof.clone()).await;
        assert!(matches!(ack, Ack::Broken(_)), "{ack:?}");
        // The old table is used again. It is older than the branch, and still tells nothing of it.
        assert_eq!(
            old.marks(vec![(undone.clone(), young.clone())]).await.unwrap(),
            [Mark::Unknown]
        );
        let ack = old.commit(undone, young).await;
        assert!(matches!(&ack, Ack::Broken(why) if why.contains(&table)), "{ack:?}");
    }
}

/// A mark proves a commit whatever the proof says; where it is missing, the proof must be ours.
#[tokio::test]
async fn a_mark_needs_no_proof_and_its_absence_does() {
    let Some(bed) = bed("absence").await else { return };
    let db = bed.participant(2);
    let (done, _) = prepared(&db, &bed).await;
    bed.finish(done.clone(), true).await;
    let (undone, proof) = prepared(&db, &bed).await;
    bed.finish(undone.clone(), false).await;
    assert!(matches!(db.commit(undone.clone(), proof.clone()).await, Ack::Heuristic(_)));
    let mut parts = proof.0.split(':');
    let [_, server, began, witness] = std::array::from_fn(|_| parts.next().unwrap());
    let (system, timeline) = server.split_once('.').unwrap();
    let forged = [
        // Another server, a fail-over, a restore from older data, a branch of last year, nonsense.
        format!("pm:1{system}.{timeline}:{began}:{witness}"),
        format!("pm:{system}.0000000A:{began}:{witness}"),
        format!("pm:{server}:{began}:{witness}x"),
        format!("pm:{server}:1700000000:{witness}"),
        "my:1".into(),
        String::new(),
    ];
    for forged in forged {
        let ack = db.commit(undone.clone(), Proof(forged.clone())).await;
        assert!(matches!(ack, Ack::Broken(_)), "{forged}: {ack:?}");
        assert_eq!(db.commit(done.clone(), Proof(forged)).await, Ack::Finished);
    }
}

/// What a caller's statements leave behind in the block moves no mark and hides none.
#[tokio::test]
async fn settings_and_roles_of_callers_do_not_redirect_marks() {
    let Some(bed) = bed("redirect").await else { return };
    let db = bed.participant(2);
    let name = bed.table();
    let make = format!(
        "CREATE SCHEMA {name}_s; CREATE TABLE {name}_s.handfast_marker \
         (branch text, gid text, at timestamptz); CREATE ROLE {name}_r; \
         GRANT ALL ON {name} TO {name}_r"
    );
    bed.client.batch_execute(&make).await.unwrap();
    let redirect: [Statement; 3] = [
        plain(&format!("SET search_path = {name}_s, public")),
        plain(&format!("SET ROLE {name}_r")),
        bed.add(1, 1),
    ];
    for held in [false, true] {
        let id = branch(&bed);
        let work = work(redirect.clone());
        let ack = if held {
            let proof = yes(db.hold(ask(&id), work, AMPLE).await);
            db.commit_one_phase(id.clone(), proof).await
        } else {
            let proof = yes(db.prepare(ask(&id), work, AMPLE).await);
            db.commit(id.clone(), proof).await
        };
        assert_eq!(ack, Ack::Finished);
        assert_eq!(db.marks(vec![(id, Proof::default())]).await.unwrap(), [Mark::Present]);
    }
    assert_eq!(bed.value(1).await, Some(START + 2));
}

/// A node that starts anew may be told to prepare a branch again that is long done.
#[tokio::test]
async fn a_branch_that_left_its_mark_is_not_prepared_again() {
    let Some(bed) = bed("again").await else { return };
    let (id, proof) = prepared(&bed.participant(2), &bed).await;
    assert_eq!(bed.participant(2).commit(id.clone(), proof).await, Ack::Finished);
    let again = bed.participant(2).prepare(ask(&id), work([bed.add(1, 1)]), AMPLE).await;
    assert!(matches!(&again.vote, Vote::Lost(why) if why.code == "branch_reused"), "{again:?}");
    assert_eq!(bed.value(1).await, Some(START + 1));
}

/// A user who may not make the table works on, and its branches are proved by transaction ids.
#[tokio::test]
async fn without_the_right_to_a_table_all_goes_on() {
    let Some(bed) = bed("unmarked").await else { return };
    let name = bed.table();
    bed.client.batch_execute(&format!("CREATE ROLE {name} LOGIN")).await.unwrap();
    bed.client.batch_execute(&format!("CREATE DATABASE {name}")).await.unwrap();
    let owner = connect(&bed.url_for("postgres", Some(&name))).await;
    owner.batch_execute("CREATE TABLE t (a int); GRANT ALL ON t TO PUBLIC").await.unwrap();
    let db = bed.open(|settings| settings.url = bed.url_for(&name, Some(&name)));
    let insert = || work([plain("INSERT INTO t VALUES (1)")]);
    let id = branch(&bed);
    let proof = yes(db.prepare(ask(&id), insert(), AMPLE).await);
    assert!(proof.0.starts_with("pg:"), "{proof:?}");
    let found = db.check().await;
    let unmarked = found.iter().find(|one| one.code == "marks_off").unwrap();
    for _ in 0..2 {
        assert_eq!(db.commit(id.clone(), proof.clone()).await, Ack::Finished);
    }
    assert_eq!(db.marks(vec![(id, proof.clone())]).await.unwrap(), [Mark::Unknown]);
    // Such a proof is judged as before, also once there is a table.
    owner.batch_execute(&unmarked.cure).await.unwrap();
    let db = bed.open(|settings| settings.url = bed.url_for(&name, Some(&name)));
    assert!(db.check().await.iter().all(|one| one.code != "marks_off"));
    let id = branch(&bed);
    let marked = yes(db.prepare(ask(&id), insert(), AMPLE).await);
    assert!(marked.0.starts_with("pm:"), "{marked:?}");
    assert_eq!(db.commit(id, marked).await, Ack::Finished);
    assert_eq!(db.commit(branch(&bed), proof).await, Ack::Finished);
}

/// Our old marks are removed, once the server has answered for a while.
#[tokio::test]
async fn old_marks_of_ours_are_removed() {
    let Some(bed) = bed("prune").await else { return };
    // Calls take a second at most, so three seconds of answers are enough.
    let db = bed.open(|settings| {
        settings.connect_timeout = Duration::from_millis(500);
        settings.statement_timeout = Duration::from_millis(500);
    });
    db.in_doubt().await.unwrap();
    let (ours, others) = (format!("hf1_{}_", bed.name), format!("hf1_{}-2_", bed.name));
    let fill = format!(
        "INSERT INTO handfast_marker (branch, gid, at) \
         SELECT name || gen_random_uuid(), 'prune', now() - make_interval(hours => age) \
         FROM unnest(ARRAY['{ours}', '{others}']) name, unnest(ARRAY[23, 25]) age"
    );
    bed.client.batch_execute(&fill).await.unwrap();
    let left = async |whose: &String| {
        const COUNT: &str = "SELECT count(*) FROM handfast_marker WHERE starts_with(branch, $1)";
        bed.client.query_one_scalar::<i64, _>(COUNT, &[whose]).await.unwrap()
    };
    let removed = async {
        while left(&ours).await > 1 {
            tokio::time::sleep(Duration::from_millis(20)).await;
            db.in_doubt().await.unwrap();
        }
    };
    tokio::time::timeout(AMPLE, removed).await.expect("it is removed");
    assert_eq!((left(&ours).await, left(&others).await), (1, 2));
}

#[tokio::test]
async fn a_later_start_is_found() {
    let Some(bed) = bed("starts").await else { return };
    let open = |start| bed.open(|settings| settings.start = start);
    conformance::a_later_start_is_found(&bed, open).await;
}

#[tokio::test]
async fn one_node_claims_a_database() {
    let Some(bed) = bed("claims").await else { return };
    let (first, clone) = (bed.participant(2), bed.participant(2));
    let other_name = bed.open(|settings| settings.name = "other".into());
    for _ in 0..2 {
        assert_eq!(first.claim().await.unwrap(), Claim::Ours);
        match clone.claim().await.unwrap() {
            Claim::Others(who) => assert!(who.contains("127.0.0.1, connected since 2"), "{who}"),
            Claim::Ours => panic!("two nodes have claimed one database"),
        }
        // One node may use a database under two names.
        assert_eq!(other_name.claim().await.unwrap(), Claim::Ours);
    }
    // It takes no place from work.
    for _ in 0..2 {
        no_places_taken(&bed, &first).await;
    }
    drop(first);
    let ours = async || clone.claim().await.unwrap() == Claim::Ours;
    until_known(async || if ours().await { Ack::Finished } else { Ack::Unknown("".into()) }).await;
    bed.kill().await;
    assert_eq!(clone.claim().await.unwrap(), Claim::Ours, "a claim whose session died is renewed");
}

async fn no_places_taken(bed: &Postgres, db: &Arc<dyn Participant>) {
    let refused = no(db.prepare(ask(&branch(bed)), work([plain("nonsense")]), AMPLE).await);
    assert_eq!(refused.code, "sql_syntax");
}

/// Where there are no marks, a proof that is not of this very server proves nothing.
#[tokio::test]
async fn forged_transaction_ids_prove_nothing() {
    let Some(bed) = bed("proofs").await else { return };
    let db = bed.participant(2);
    let (id, proof) = prepared(&db, &bed).await;
    assert_eq!(db.abort(id.clone(), proof.clone()).await, Ack::Finished);
    let server = proof.0.split(':').nth(1).unwrap();
    let forged = [
        "pg:".to_owned(),
        "pg:1:2:3".into(),
        "pg:1:'; DROP TABLE a".into(),
        format!("pg:1{server}:3"),
        format!("pg:{server}:999999999999"),
    ];
    for forged in forged {
        let ack = db.commit(id.clone(), Proof(forged.clone())).await;
        assert!(matches!(ack, Ack::Broken(_)), "{forged}: {ack:?}");
    }
}
