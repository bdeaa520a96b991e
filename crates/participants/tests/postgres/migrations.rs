//! Statements that ran before a migration, and run again after it.

use handfast_core::work::{Param, Real, Statement};

use super::bed::bed;
use crate::conformance::{Bed, commit_work, plain, work};

/// The server would read the parameter as the old type: refuse it, or change it without a word.
#[tokio::test]
async fn a_parameter_has_the_new_type_of_its_column() {
    let Some(bed) = bed("migrations").await else { return };
    let (db, text) = (bed.participant(2), |text: &str| Param::Text(text.into()));
    let (table, mood) = (format!("{}_m", bed.table()), format!("{}_mood", bed.table()));
    bed.client.batch_execute(&format!("CREATE TYPE {mood} AS ENUM ('glad')")).await.unwrap();
    let real = |number: f64| Param::Real(Real::from(number));
    let list = |number: i64| Param::List(vec![Param::Int(number)]);
    let cases = [
        ("integer", Param::Int(1), "bigint", Param::Int(5_000_000_000), "5000000000"),
        ("smallint", Param::Int(1), "integer", Param::Int(70_000), "70000"),
        ("integer", text("1"), "bigint", text("5000000000"), "5000000000"),
        ("integer", Param::Int(1), "numeric", real(1.5), "1.5"),
        ("integer", text("1"), "text", text("007"), "007"),
        ("real", real(1.0), "double precision", real(1.000000001), "1.000000001"),
        ("date", text("2026-01-02"), "timestamp", text("2026-01-02 03:04"), "2026-01-02 03:04:00"),
        ("integer[]", list(1), "bigint[]", list(5_000_000_000), "{5000000000}"),
        ("date", text("2026-01-02"), &mood, text("glad"), "glad"),
    ];
    for (old, before, new, after, stored) in cases {
        let insert = |param| {
            let text = format!("INSERT INTO {table} VALUES ($1) -- {old} {new} {stored}");
            work([Statement { params: vec![param], ..plain(&text) }])
        };
        let make = format!("DROP TABLE IF EXISTS {table}; CREATE TABLE {table} (v {old})");
        bed.client.batch_execute(&make).await.unwrap();
        // More than once, so that each session has the statement.
        for _ in 0..3 {
            commit_work(&*db, &bed, insert(before.clone())).await.unwrap();
        }
        let migrate =
            format!("DELETE FROM {table}; ALTER TABLE {table} ALTER v TYPE {new} USING NULL");
        bed.client.batch_execute(&migrate).await.unwrap();
        commit_work(&*db, &bed, insert(after)).await.expect(new);
        let read = format!("SELECT v::text FROM {table}");
        let found: String = bed.client.query_one_scalar(&read, &[]).await.unwrap();
        assert_eq!(found, stored, "{old} to {new}");
    }
}
