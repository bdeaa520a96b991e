//! What only MariaDB and MySQL have.

use handfast_core::vote::Reply;
use handfast_participants::{Pending, Settings};

use super::{StepBed, act, allow_steps, code, done};
use crate::{
    conformance::{Bed, START, branch, plain},
    mysql::bed::{self, Mysql},
};

impl StepBed for Mysql {
    fn settings(&self) -> Settings {
        self.settings()
    }

    fn admin<'a>(&'a self, text: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            self.sql(text).await;
            // The driver returns the error of a later statement only with the next command.
            self.sql("DO 0").await;
        })
    }

    fn count<'a>(&'a self, text: &'a str) -> Pending<'a, i64> {
        Box::pin(async move { self.number(text).await.unwrap() })
    }

    fn steps(&self) -> String {
        format!("{}.handfast_marker_steps", self.db)
    }

    fn values(&self) -> String {
        "t".into()
    }

    fn commit_text(&self) -> &'static str {
        "ONE PHASE"
    }
}

async fn bed(case: &str) -> Option<Mysql> {
    let bed = bed::bed(case).await?;
    allow_steps(&bed).await;
    Some(bed)
}

super::cases!(bed);

#[tokio::test]
async fn values_keep_their_meaning_in_an_output() {
    let Some(bed) = bed("values_keep_their_meaning_in_an_output").await else { return };
    let db = &bed.db;
    bed.admin(&format!(
        r#"CREATE TABLE {db}.all_kinds (d DECIMAL(30, 2), z DECIMAL(6, 2) ZEROFILL,
        u BIGINT UNSIGNED, b VARBINARY(4), n INT, t LONGTEXT COLLATE utf8mb4_bin, j JSON, day DATE);
        INSERT INTO {db}.all_kinds VALUES (12345678901234567890.10, 1.5, 18446744073709551615,
        X'00ff', NULL, '[1]', '{{"a": ["ü"]}}', '2030-01-02')"#
    ))
    .await;
    let wanted = concat!(
        r#"{"d":12345678901234567890.10,"z":1.50,"u":18446744073709551615,"b":{"bytes":"AP8="},"#,
        r#""n":null,"t":"[1]","j":{"a": ["ü"]},"day":"2030-01-02","rows":2}"#
    );
    let mut texts = vec!["SELECT k.*, 1 AS `rows`, 2 AS `rows` FROM all_kinds k"];
    if bed.is_mariadb().await {
        texts.push("DELETE FROM all_kinds RETURNING d, z, u, b, n, t, j, day, 2 AS `rows`");
    }
    let db = bed.participant(2);
    for text in texts {
        let step = act(&branch(&bed), [plain(text)]);
        for _ in 0..2 {
            assert_eq!(db.run_step(step.clone()).await, done(wanted), "{text}");
        }
    }
}

#[tokio::test]
async fn nothing_escapes_the_transaction_of_a_step() {
    let Some(bed) = bed("nothing_escapes_the_transaction_of_a_step").await else { return };
    let name = &bed.db;
    bed.admin(&format!(
        "CREATE TABLE {name}.stays (a INT) ENGINE = MyISAM; \
         CREATE PROCEDURE {name}.commits() COMMIT; GRANT CREATE ON {name}.* TO '{name}'@'%'"
    ))
    .await;
    let db = bed.participant(2);
    for text in ["INSERT INTO stays VALUES (1)", "CALL commits()", "CREATE TABLE more (a INT)"] {
        let reply = db.run_step(act(&branch(&bed), [bed.add(1, -30), plain(text)])).await;
        assert_eq!(code(reply), "sql_not_allowed", "{text}");
    }
    assert_eq!(bed.value(1).await, Some(START));
    for table in [bed.steps(), format!("{name}.stays")] {
        assert_eq!(bed.count(&format!("SELECT COUNT(*) FROM {table}")).await, 0);
    }
}

#[tokio::test]
async fn the_table_is_made_with_the_right_to_and_missing_rights_are_named() {
    let Some(bed) = bed::bed("the_table_is_made_with_the_right_to").await else { return };
    let (name, table) = (&bed.db, bed.steps());
    bed.admin(&format!(
        "REVOKE UPDATE ON {name}.* FROM '{name}'@'%'; GRANT CREATE ON {table} TO '{name}'@'%'"
    ))
    .await;
    let (db, step) = (bed.participant(2), act(&branch(&bed), [bed.insert(99, 7)]));
    let reply = db.run_step(step.clone()).await;
    let Reply::Broken(why) = reply else { panic!("{reply:?}") };
    bed.admin(&why[why.find("GRANT").expect(&why)..]).await;
    assert_eq!(db.run_step(step).await, done("{}"));
    assert_eq!(bed.value(99).await, Some(7));
}
