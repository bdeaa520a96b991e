//! A branch whose statements its connection knows is one pipeline, from its BEGIN to its PREPARE.

use handfast_core::{
    vote::Ack,
    work::{Isolation, Param, Sql, Statement, Work},
};

use super::bed::bed;
use crate::conformance::{AMPLE, Bed, ask, branch, commit_work, own, plain, sql, work, yes};

#[tokio::test]
async fn a_failure_at_any_place_leaves_nothing() {
    let Some(bed) = bed("pipeline_failures").await else { return };
    let (db, table) = (bed.participant(2), format!("{}_once", bed.table()));
    let make = format!("CREATE TABLE {table} (n int CHECK (n > 0) UNIQUE INITIALLY DEFERRED)");
    bed.client.batch_execute(&make).await.unwrap();
    let text = format!("INSERT INTO {table} SELECT $1::int WHERE $1 <> 0");
    let insert = |n| Statement { params: vec![Param::Int(n)], rows: Some(1), ..plain(&text) };
    // A check, the count of rows, and a key that the PREPARE checks.
    let wrong = [(-1, "check"), (0, "row count 0"), (1, "duplicate")];
    let cases = wrong.into_iter().flat_map(|it| [0, 1].map(|place| (it, place)));
    for (good, ((bad, why), place)) in (1..).zip(cases) {
        commit_work(&*db, &bed, work([insert(good)])).await.unwrap();
        let mut statements = vec![insert(100)];
        statements.insert(place, insert(bad));
        let refusal = commit_work(&*db, &bed, work(statements)).await.unwrap_err();
        assert!(refusal.message.contains(why), "{refusal:?}");
        assert_eq!(own(&*db).await, []);
    }
    let look = format!("SELECT array_agg(n ORDER BY n)::text FROM {table}");
    let left: String = bed.client.query_one_scalar(&look, &[]).await.unwrap();
    assert_eq!(left, "{1,2,3,4,5,6}");
}

#[tokio::test]
async fn each_run_has_its_own_name_level_and_limits() {
    let Some(bed) = bed("pipeline_settings").await else { return };
    let (db, table) = (bed.participant(2), format!("{}_seen", bed.table()));
    let names = ["application_name", "transaction_isolation", "statement_timeout", "lock_timeout"];
    let settings = names.map(|name| format!("current_setting('{name}')")).join(", ");
    let make = format!("CREATE TABLE {table} (seen text DEFAULT concat_ws(' ', {settings}))");
    bed.client.batch_execute(&make).await.unwrap();
    for ms in 60_001..60_004 {
        let insert = Sql {
            isolation: Some(Isolation::RepeatableRead),
            statement_timeout_ms: Some(ms),
            lock_timeout_ms: Some(ms + 10),
            ..sql([plain(&format!("INSERT INTO {table} DEFAULT VALUES"))])
        };
        let id = branch(&bed);
        let expected = format!("{id} repeatable read {ms}ms {}ms", ms + 10);
        let proof = yes(db.prepare(ask(&id), Work::Sql(insert), AMPLE).await);
        assert_eq!(db.commit(id, proof).await, Ack::Finished);
        let take = format!("DELETE FROM {table} RETURNING seen");
        assert_eq!(bed.client.query_one_scalar::<String, _>(&take, &[]).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn a_query_without_columns_has_rows() {
    let Some(bed) = bed("pipeline_rows").await else { return };
    let (db, table) = (bed.participant(2), format!("{}_rows", bed.table()));
    bed.client.batch_execute(&format!("CREATE TABLE {table} (n int)")).await.unwrap();
    let lock = Statement { rows: Some(1), ..plain(&format!("SELECT FROM {table} FOR UPDATE")) };
    let insert = plain(&format!("INSERT INTO {table} VALUES (1)"));
    commit_work(&*db, &bed, work([insert, lock])).await.unwrap();
}

#[tokio::test]
async fn a_cleaning_whose_answer_comes_in_pieces_holds_up_no_request() {
    let Some(bed) = bed("pipeline_pieces").await else { return };
    let (db, table) = (bed.participant(2), format!("{}_loud", bed.table()));
    // Notices cut each later answer, and the lowered durability needs a request that confirms.
    let make = format!(
        "CREATE TABLE {table} (seen text DEFAULT set_config('debug_print_parse', 'on', false) \
         || set_config('client_min_messages', 'log', false) \
         || set_config('synchronous_commit', 'off', true))"
    );
    bed.client.batch_execute(&make).await.unwrap();
    let insert = plain(&format!("INSERT INTO {table} DEFAULT VALUES"));
    commit_work(&*db, &bed, work([insert.clone()])).await.unwrap();
    let refused = commit_work(&*db, &bed, work([Statement { rows: Some(2), ..insert }])).await;
    assert_eq!(refused.unwrap_err().code, "rows_mismatch");
}
