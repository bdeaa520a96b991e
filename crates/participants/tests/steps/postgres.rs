//! What only PostgreSQL has.

use handfast_core::vote::Reply;
use handfast_participants::{Finding, Level, Pending, Settings};

use super::{StepBed, act, allow_steps, code, done, undo};
use crate::{
    conformance::{Bed, START, branch, plain},
    postgres::{
        bed::{Postgres, ROLE_LASTS, documented},
        server::Server,
    },
};

impl StepBed for Postgres {
    fn settings(&self) -> Settings {
        self.settings()
    }

    fn admin<'a>(&'a self, text: &'a str) -> Pending<'a, ()> {
        Box::pin(async move { self.client.batch_execute(text).await.unwrap() })
    }

    fn count<'a>(&'a self, text: &'a str) -> Pending<'a, i64> {
        Box::pin(async move { self.client.query_one_scalar(text, &[]).await.unwrap() })
    }

    fn steps(&self) -> String {
        format!("{}_marks_steps", self.table())
    }

    fn values(&self) -> String {
        self.table()
    }

    fn commit_text(&self) -> &'static str {
        "synchronous_commit = on; COMMIT"
    }
}

async fn bed(case: &str) -> Option<Postgres> {
    let bed = documented(case).await?;
    // Before version 15, every user may make tables.
    if bed.count("SELECT current_setting('server_version_num')::int8").await >= 150_000 {
        allow_steps(&bed).await;
    } else {
        bed.participant(2).run_step(act(&branch(&bed), [plain("nonsense")])).await;
    }
    Some(bed)
}

super::cases!(bed);

#[tokio::test]
async fn values_keep_their_meaning_in_an_output() {
    let Some(bed) = bed("values_keep_their_meaning_in_an_output").await else { return };
    let values = r#"SELECT 12345678901234567890.10 AS d, 'NaN'::numeric AS nan, 0.1::float4 AS f,
        1 AS twice, 2 AS twice, '\x00ff'::bytea AS b, NULL::interval AS n, 'ü''"\' AS t,
        '{"a": [1.10]}'::jsonb AS j, '[1]' AS text, ARRAY[1.50, NULL] AS a, true AS rows,
        date '2030-01-02' AS day, interval '1 day' AS odd"#;
    let wanted = concat!(
        r#"{"handfast.omitted":true,"d":12345678901234567890.10,"nan":"NaN","f":0.1,"twice":2,"#,
        r#""b":{"bytes":"AP8="},"n":null,"t":"ü'\"\\","j":{"a": [1.10]},"text":"[1]","#,
        r#""a":[1.50,null],"rows":true,"day":"2030-01-02"}"#
    );
    let (db, step) = (bed.participant(2), act(&branch(&bed), [plain(values)]));
    for _ in 0..2 {
        assert_eq!(db.run_step(step.clone()).await, done(wanted));
    }
}

#[tokio::test]
async fn nothing_escapes_the_transaction_of_a_step() {
    let Some(bed) = bed("nothing_escapes_the_transaction_of_a_step").await else { return };
    let (db, t) = (bed.participant(2), bed.table());
    bed.admin(&format!(
        "CREATE TABLE {t}_child (id bigint REFERENCES {t} DEFERRABLE INITIALLY DEFERRED); \
         GRANT INSERT ON {t}_child TO {t}; \
         CREATE PROCEDURE {t}_commits() LANGUAGE plpgsql AS 'BEGIN COMMIT; END'"
    ))
    .await;
    for (text, wanted) in [
        (format!("INSERT INTO {t}_child VALUES (-1)"), "constraint"),
        (format!("CALL {t}_commits()"), "sql_not_allowed"),
        ("SET application_name = 'other'".into(), "sql_not_allowed"),
        ("SELECT 1; COMMIT".into(), "sql_syntax"),
    ] {
        let reply = db.run_step(act(&branch(&bed), [bed.add(1, -30), plain(&text)])).await;
        assert_eq!(code(reply), wanted, "{text}");
    }
    assert_eq!(bed.value(1).await, Some(START));
    assert_eq!(bed.count(&format!("SELECT count(*) FROM {}", bed.steps())).await, 0);
    let child_first = [plain(&format!("INSERT INTO {t}_child VALUES (99)")), bed.insert(99, 0)];
    assert_eq!(db.run_step(act(&branch(&bed), child_first)).await, done("{}"));
}

#[tokio::test]
async fn a_missing_right_and_a_read_only_database_refuse_no_step() {
    let Some(bed) = bed("a_missing_right_and_a_read_only_database").await else { return };
    let (id, user, table) = (branch(&bed), bed.table(), bed.steps());
    let (db, take) = (bed.participant(2), act(&id, [bed.add(1, -30)]));
    bed.admin(&format!("REVOKE INSERT ON {table} FROM {user}")).await;
    let reply = db.run_step(take.clone()).await;
    let Reply::Broken(why) = reply else { panic!("{reply:?}") };
    bed.admin(&why[why.find("GRANT").expect(&why)..]).await;
    bed.admin(&format!("ALTER ROLE {user} SET default_transaction_read_only = on")).await;
    tokio::time::sleep(ROLE_LASTS).await;
    for step in [take.clone(), undo(&id, [bed.add(1, 30)])] {
        let reply = db.run_step(step).await;
        let is_later = matches!(&reply, Reply::RetryAfter(why) if why.detail.contains("read-only"));
        assert!(is_later, "{reply:?}");
    }
    bed.admin(&format!("ALTER ROLE {user} RESET default_transaction_read_only")).await;
    assert_eq!(db.run_step(take).await, done("{}"));
    assert_eq!(bed.value(1).await, Some(70));
}

async fn findings(bed: &Postgres, code_prefix: &str) -> Vec<Finding> {
    let mut found = bed.participant(2).check().await;
    assert!(found.iter().all(|one| one.code != "check_failed"), "{found:?}");
    found.retain(|one| one.code.starts_with(code_prefix));
    found
}

#[tokio::test]
async fn a_check_reports_the_rights_of_other_roles_and_revokes_none() {
    let Some(bed) = bed("a_check_reports_the_rights_of_other_roles").await else { return };
    let user = bed.table();
    let steps = bed.steps();
    bed.admin(&format!(
        "CREATE ROLE {user}_anon; GRANT ALL ON {user}_marks, {steps} TO {user}_anon; \
         GRANT SELECT (value) ON {steps} TO PUBLIC; \
         CREATE ROLE {user}_shop; GRANT INSERT ON {user}_marks TO {user}_shop"
    ))
    .await;
    let found = findings(&bed, "marks_exposed").await;
    let [of_marker, of_steps] = &found[..] else { panic!("{found:?}") };
    assert!(of_marker.message.ends_with(&format!(": {user}_anon")), "{of_marker:?}");
    assert!(of_steps.message.contains("PUBLIC"), "{of_steps:?}");
    assert_eq!(findings(&bed, "marks_exposed").await.len(), 2);
    for Finding { level, cure, .. } in found {
        assert_eq!(level, Level::Warning);
        bed.admin(&cure[cure.find("GRANT").unwrap()..]).await;
    }
    bed.admin(&format!(
        "CREATE ROLE {user}_nodes ROLE {user}; GRANT ALL ON {user}_marks TO {user}_nodes; \
         REVOKE ALL ON {user}_marks FROM {user}"
    ))
    .await;
    let found = findings(&bed, "marks_").await;
    assert!(found.is_empty(), "{found:?}");
}

#[tokio::test]
async fn a_check_says_that_steps_work_only_if_row_security_lets_them() {
    let Some(bed) = bed("a_check_says_that_steps_work_only_if").await else { return };
    let db = bed.participant(2);
    for (change, works) in [
        ("ALTER TABLE ? ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY", false),
        ("CREATE POLICY others ON ? TO pg_monitor USING (true)", false),
        ("CREATE POLICY reads ON ? FOR SELECT USING (true)", false),
        ("CREATE POLICY everything ON ? USING (true)", true),
        ("CREATE POLICY narrow ON ? AS RESTRICTIVE USING (gid = 'other')", false),
        ("ALTER TABLE ? DISABLE ROW LEVEL SECURITY", true),
    ] {
        bed.admin(&change.replace('?', &bed.steps())).await;
        let reply = db.run_step(act(&branch(&bed), [bed.add(1, -1)])).await;
        assert_eq!(reply == done("{}"), works, "{change}: {reply:?}");
        let codes = Vec::from_iter(findings(&bed, "sql_steps").await.iter().map(|one| one.code));
        assert_eq!(codes, [if works { "sql_steps_work" } else { "sql_steps_off" }], "{change}");
    }
    bed.admin(&format!("ALTER TABLE {}_marks ENABLE ROW LEVEL SECURITY", bed.table())).await;
    assert_eq!(findings(&bed, "marks_restricted").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn steps_work_where_prepared_transactions_are_off() {
    let off = ["max_prepared_transactions = 0"];
    let Some(server) = Server::new("steps_work_where_prepared", &off).await else { return };
    let bed = Postgres::new(server.url()).await;
    let (db, id) = (bed.participant(4), branch(&bed));
    let worst = async || {
        let worst = db.check().await.into_iter().max_by_key(|one| one.level).unwrap();
        (worst.level, worst.code)
    };
    assert_eq!(worst().await, (Level::Error, "prepared_transactions_off"));
    // Both make the table.
    let take = || db.run_step(act(&id, [bed.add(1, -30)]));
    assert_eq!(tokio::join!(take(), take()), (done("{}"), done("{}")));
    assert_eq!(db.run_step(undo(&id, [bed.add(1, 31)])).await, done(""));
    assert_eq!(bed.value(1).await, Some(START + 1));
    assert_eq!(worst().await, (Level::Warning, "prepared_transactions_off"));
}
