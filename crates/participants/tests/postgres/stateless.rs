//! A connection is not cleaned after statements that can leave nothing on it, and after all others.

use handfast_core::{
    vote::Ack,
    work::{Param, Statement},
};
use handfast_participants::Participant;

use super::{bed::Postgres, server::Server};
use crate::conformance::{AMPLE, Bed, ask, branch, commit_work, plain, work, yes};

/// More runs than a connection needs to judge a statement.
const OFTEN: usize = 40;
const LEAVE: &str = "set_config('app.left', 'yes', false)";

/// Commits a branch, and returns whether its PREPARE was the last that its connection was sent.
async fn skips_cleaning<const N: usize>(
    db: &dyn Participant,
    bed: &Postgres,
    statements: [Statement; N],
) -> bool {
    let id = branch(bed);
    let proof = yes(db.prepare(ask(&id), work(statements), AMPLE).await);
    let look = "SELECT EXISTS (SELECT FROM pg_stat_activity \
                WHERE query LIKE '%handfast_watch%' || $1 || '%')";
    let skips = bed.client.query_one_scalar(look, &[&id.to_string()]).await.unwrap();
    assert_eq!(db.commit(id, proof).await, Ack::Finished);
    skips
}

/// A table, and an insert into it that has run until the cleaning was left out.
async fn stateless_insert(db: &dyn Participant, bed: &Postgres) -> String {
    let make = "DROP TABLE IF EXISTS t; CREATE TABLE t (v int, w text); GRANT ALL ON t TO PUBLIC";
    bed.client.batch_execute(make).await.unwrap();
    let insert = "INSERT INTO t (v) VALUES (1)";
    for _ in 0..3 * OFTEN {
        if skips_cleaning(db, bed, [plain(insert)]).await {
            return insert.into();
        }
    }
    panic!("the connection is always cleaned");
}

#[tokio::test]
async fn a_migration_lets_no_statement_leave_state() {
    // On a shared server, the migrations of other tests would have statements judged anew.
    let Some(server) = Server::new("stateless", &["autovacuum = off"]).await else { return };
    let bed = Postgres::new(server.url()).await.with_user().await;
    let make = format!(
        "CREATE FUNCTION leave() RETURNS trigger LANGUAGE plpgsql \
         AS $$ BEGIN PERFORM {LEAVE}; RETURN NEW; END $$; \
         CREATE DOMAIN leaving AS int CHECK ({LEAVE} <> '')"
    );
    bed.client.batch_execute(&make).await.unwrap();
    let trigger = |table: &str| {
        format!("CREATE TRIGGER l AFTER INSERT ON {table} FOR EACH ROW EXECUTE FUNCTION leave()")
    };
    let look = "SELECT coalesce(current_setting('app.left', true), '')";
    for migration in [
        trigger("t"),
        format!("ALTER TABLE t ALTER w SET DEFAULT {LEAVE}"),
        format!("ALTER TABLE t ADD CHECK ({LEAVE} <> '')"),
        "ALTER TABLE t ADD CHECK (v::leaving > 0)".into(),
        trigger(&format!("{}_marks", bed.table())),
    ] {
        let db = bed.participant(2);
        let insert = stateless_insert(&*db, &bed).await;
        bed.client.batch_execute(&migration).await.unwrap();
        // The old connection's watch must notice it, and the catalog must show it to a new one.
        let new = bed.participant(2);
        for db in [&*db; 2].into_iter().chain([&*new; OFTEN]) {
            commit_work(db, &bed, work([plain(&insert)])).await.unwrap();
            let look = work([Statement { returns: true, ..plain(look) }]);
            let seen = db.prepare(ask(&branch(&bed)), look, AMPLE).await;
            assert_eq!(seen.rows[0].rows[0], [Param::Text(String::new())], "{migration}");
        }
    }
}

#[tokio::test]
async fn a_table_that_takes_the_name_of_another_is_noticed_at_each_statement() {
    let Some(server) = Server::new("replaced", &["autovacuum = off"]).await else { return };
    let bed = Postgres::new(server.url()).await;
    let look = "SELECT coalesce(current_setting('app.left', true), '')";
    for replace in [
        "ALTER TABLE live.t RENAME TO u; ALTER TABLE next.t SET SCHEMA live",
        "ALTER SCHEMA live RENAME TO past; ALTER SCHEMA next RENAME TO live",
    ] {
        for tables in [["live.t", "same.t"], ["same.t", "live.t"]] {
            let make = format!(
                "DROP SCHEMA IF EXISTS past, live, next, same CASCADE; \
                 CREATE SCHEMA live CREATE TABLE t (v int); \
                 CREATE SCHEMA same CREATE TABLE t (v int); \
                 CREATE SCHEMA next CREATE TABLE t (v int, w text DEFAULT {LEAVE})"
            );
            bed.client.batch_execute(&make).await.unwrap();
            let inserts = tables.map(|it| plain(&format!("INSERT INTO {it} (v) VALUES (1)")));
            let (db, mut skips) = (bed.participant(2), false);
            for _ in 0..OFTEN {
                skips = skips_cleaning(&*db, &bed, inserts.clone()).await;
            }
            assert!(skips);
            bed.client.batch_execute(replace).await.unwrap();
            commit_work(&*db, &bed, work(inserts)).await.unwrap();
            let look = work([Statement { returns: true, ..plain(look) }]);
            let seen = db.prepare(ask(&branch(&bed)), look, AMPLE).await;
            assert_eq!(seen.rows[0].rows[0], [Param::Text(String::new())], "{replace} {tables:?}");
        }
    }
}

#[tokio::test]
async fn a_sequence_is_forgotten_after_an_insert_and_costs_an_update_no_cleaning() {
    let Some(server) = Server::new("sequences", &["autovacuum = off"]).await else { return };
    let bed = Postgres::new(server.url()).await;
    for id in ["serial", "int GENERATED ALWAYS AS IDENTITY"] {
        let make = format!("DROP TABLE IF EXISTS t; CREATE TABLE t (id {id}, v int)");
        let make = format!("{make}; INSERT INTO t (v) VALUES (0)");
        bed.client.batch_execute(&make).await.unwrap();
        let db = bed.participant(2);
        let mut skips = false;
        for _ in 0..OFTEN {
            skips = skips_cleaning(&*db, &bed, [plain("UPDATE t SET v = 2 WHERE id = 1")]).await;
        }
        assert!(skips, "{id}");
        for _ in 0..OFTEN {
            commit_work(&*db, &bed, work([plain("INSERT INTO t (v) VALUES (1)")])).await.unwrap();
        }
        commit_work(&*db, &bed, work([plain("SELECT lastval()")])).await.expect_err(id);
    }
}
