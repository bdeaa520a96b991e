//! A statement means what it would mean in `psql`, although its connection keeps it prepared.

use std::time::Duration;

use handfast_core::work::{Param, Statement};
use handfast_participants::Settings;

use super::bed::bed;
use crate::conformance::{Bed, commit_work, plain, work};

/// For how long the manual lets a connection use a statement that it has parsed.
const PARSED_LASTS: Duration = Duration::from_secs(1);

#[tokio::test]
async fn a_statement_is_read_with_the_settings_of_its_branch_and_no_other() {
    let Some(bed) = bed("parsing_settings").await else { return };
    let (db, table) = (bed.participant(2), format!("{}_times", bed.table()));
    let make = format!(
        "CREATE TABLE {table} (at timestamptz); CREATE FUNCTION {table}_zone() RETURNS text \
         LANGUAGE sql AS $$ SELECT set_config('timezone', 'Asia/Tokyo', true) $$"
    );
    bed.client.batch_execute(&make).await.unwrap();
    let insert = plain(&format!("INSERT INTO {table} VALUES ('2027-03-01 09:00')"));
    let count = |zone: &str| {
        format!("SELECT count(*) FROM {table} WHERE at = '2027-03-01 09:00 {zone}'::timestamptz")
    };
    for setting in [
        "SET LOCAL TIME ZONE 'Asia/Tokyo'".into(),
        "SELECT set_config('timezone', 'Asia/Tokyo', true)".into(),
        format!("SELECT {table}_zone()"),
        format!("SELECT {table}_zone/**/()"),
        format!("SELECT {table}_zone -- why\n()"),
        "UPDATE pg_settings SET setting = 'Asia/Tokyo' WHERE name = 'TimeZone'".into(),
    ] {
        // After this, the server analyses a prepared statement again at its next run.
        bed.client.batch_execute(&format!("TRUNCATE {table}")).await.unwrap();
        for _ in 0..2 {
            commit_work(&*db, &bed, work([plain(&setting), insert.clone()])).await.unwrap();
            commit_work(&*db, &bed, work([insert.clone()])).await.unwrap();
        }
        for zone in ["Asia/Tokyo", ""] {
            let found: i64 = bed.client.query_one_scalar(&count(zone), &[]).await.unwrap();
            assert_eq!(found, 2, "{setting}, in the zone {zone:?}");
        }
    }
}

#[tokio::test]
async fn a_parameter_has_the_type_that_an_earlier_statement_gave_its_column() {
    let Some(bed) = bed("parsing_types").await else { return };
    let (db, table) = (bed.participant(2), format!("{}_altered", bed.table()));
    bed.client.batch_execute(&format!("CREATE TABLE {table} (at date)")).await.unwrap();
    let alter = plain(&format!("ALTER TABLE {table} ALTER at TYPE timestamp"));
    let params = vec![Param::Text("2027-03-01 09:30".into())];
    let insert = Statement { params, ..plain(&format!("INSERT INTO {table} VALUES ($1)")) };
    commit_work(&*db, &bed, work([alter, insert])).await.unwrap();
    let look = format!("SELECT to_char(at, 'HH24:MI') FROM {table}");
    assert_eq!(bed.client.query_one_scalar::<String, _>(&look, &[]).await.unwrap(), "09:30");
}

#[tokio::test]
async fn the_literal_now_is_the_time_of_each_branch() {
    let Some(bed) = bed("parsing_now").await else { return };
    let (db, table) = (bed.participant(2), format!("{}_clock", bed.table()));
    let make = format!("CREATE TABLE {table} (at timestamptz, began timestamptz DEFAULT now())");
    bed.client.batch_execute(&make).await.unwrap();
    for literal in ["'now'", "$$ NOW $$", "lower('[now,)'::tstzrange)"].repeat(3) {
        let insert = plain(&format!("INSERT INTO {table} VALUES ({literal})"));
        commit_work(&*db, &bed, work([insert])).await.unwrap();
    }
    let look = format!("SELECT count(*) FROM {table} WHERE at = began");
    assert_eq!(bed.client.query_one_scalar::<i64, _>(&look, &[]).await.unwrap(), 9);
}

#[tokio::test]
async fn a_new_table_earlier_in_the_search_path_is_noticed() {
    let Some(bed) = bed("parsing_path").await else { return };
    let (schema, table) = (format!("{}_first", bed.table()), format!("{}_hidden", bed.table()));
    let url = format!("{}?options=-csearch_path%3D{schema},public", bed.url);
    let marker_table = "public.handfast_marker".into();
    let db = handfast_participants::open(Settings { url, marker_table, ..bed.settings() }).unwrap();
    let make = format!("CREATE SCHEMA {schema}; CREATE TABLE public.{table} (n int)");
    bed.client.batch_execute(&make).await.unwrap();
    let insert = plain(&format!("INSERT INTO {table} VALUES (1)"));
    commit_work(&*db, &bed, work([insert.clone()])).await.unwrap();
    bed.client.batch_execute(&format!("CREATE TABLE {schema}.{table} (n int)")).await.unwrap();
    // Nothing tells when a connection's statements expire.
    tokio::time::sleep(PARSED_LASTS).await;
    commit_work(&*db, &bed, work([insert])).await.unwrap();
    let look = format!("SELECT count(*) FROM {schema}.{table}");
    assert_eq!(bed.client.query_one_scalar::<i64, _>(&look, &[]).await.unwrap(), 1);
}
