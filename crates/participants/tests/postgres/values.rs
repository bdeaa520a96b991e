//! Every common type goes in and comes out as PostgreSQL itself writes it.

use handfast_core::{
    vote::{Cause::Request, Vote},
    work::{Param, Real, Statement},
};
use handfast_participants::Participant;

use super::bed::bed;
use crate::conformance::{AMPLE, Bed, ask, branch, plain, refused, work};

fn select(text: String, params: Vec<Param>) -> Statement {
    Statement { text, params, rows: Some(1), returns: true }
}

async fn row(db: &dyn Participant, bed: &dyn Bed, select: Statement) -> Vec<Param> {
    let work = work([plain("SET LOCAL TimeZone = 'UTC'"), select]);
    let mut prepared = db.prepare(ask(&branch(bed)), work, AMPLE).await;
    assert_eq!(prepared.vote, Vote::ReadOnly);
    prepared.rows.remove(0).rows.remove(0)
}

#[tokio::test]
async fn text_goes_for_every_type_and_comes_back_as_the_server_writes_it() {
    let Some(bed) = bed("values").await else { return };
    let db = bed.participant(2);
    let table = [
        ("numeric", "0"),
        ("numeric", "-0.00012300"),
        ("numeric", "12345678901234567890.0987654321"),
        ("numeric", "1e40"),
        ("numeric(6,4)", "1"),
        ("numeric", "NaN"),
        ("numeric", "-Infinity"),
        ("uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
        ("date", "2024-02-29"),
        ("date", "0001-12-31 BC"),
        ("date", "-infinity"),
        ("date", "12345-06-07"),
        ("time", "23:59:59.000001"),
        ("timestamp", "1999-12-31 23:59:59.5"),
        ("timestamp", "4713-01-01 00:00:00 BC"),
        ("timestamptz", "2024-03-31 03:30:00+02"),
        ("timestamptz", "infinity"),
        ("json", r#"{"a" : [1, 2]}"#),
        ("jsonb", r#"{"b":1,"a":"ü"}"#),
        ("varchar(3)", "abc"),
        ("char(5)", "ab"),
        ("name", "ünïcode"),
        ("xml", "<a/>"),
    ];
    for (ty, text) in table {
        // `char(5)::text` loses its padding, which is not the point here.
        let read = format!("SELECT x, format('%s', x) FROM (SELECT $1::{ty} AS x) AS a");
        let got = row(&*db, &bed, select(read, vec![Param::Text(text.into())])).await;
        assert_eq!(got[0], got[1], "{ty} {text}");
    }
}

#[tokio::test]
async fn numbers_truth_bytes_and_null_keep_their_kind() {
    let Some(bed) = bed("values").await else { return };
    let db = bed.participant(2);
    let table = [
        ("smallint", Param::Int(-7)),
        ("integer", Param::Int(i32::MIN.into())),
        ("bigint", Param::Int(i64::MIN)),
        ("oid", Param::Int(u32::MAX.into())),
        ("boolean", Param::Bool(true)),
        ("double precision", Param::Real(Real::from(1e300))),
        ("double precision", Param::Real(Real::from(-0.0))),
        ("double precision", Param::Real(Real::from(f64::INFINITY))),
        ("real", Param::Real(Real::from(0.1))),
        ("bytea", Param::Bytes(vec![0, 1, 0xff, b'\\'])),
        ("bigint", Param::Null),
        ("text", Param::Text("quote ' and \\ and ü".into())),
    ];
    for (ty, param) in table {
        let got = row(&*db, &bed, select(format!("SELECT $1::{ty}"), vec![param.clone()])).await;
        assert_eq!(got, [param], "{ty}");
    }
}

#[tokio::test]
async fn what_does_not_fit_is_refused_by_name() {
    let Some(bed) = bed("values").await else { return };
    let db = bed.participant(2);
    let table = [
        ("text", Param::List(vec![Param::Int(1)])),
        ("integer[]", Param::Int(1)),
        ("integer[]", Param::List(vec![Param::Bool(true)])),
        ("integer[]", Param::List(vec![Param::Text("1,2".into())])),
        ("boolean", Param::Int(1)),
        ("integer", Param::Real(Real::from(1.5))),
        ("integer", Param::Bool(true)),
        ("text", Param::Bytes(vec![1])),
        ("integer", Param::Text("one".into())),
        ("uuid", Param::Text("no".into())),
        ("date", Param::Text("soon".into())),
        ("text", Param::Text("a\0b".into())),
    ];
    for (ty, param) in table {
        let wrong = select(format!("SELECT ($1::{ty})::text"), vec![param]);
        refused(&*db, &bed, work([bed.add(1, 1), wrong]), "sql_parameter", Request).await;
    }
    let array = select("SELECT ARRAY[1, 2]".into(), Vec::new());
    refused(&*db, &bed, work([array]), "result_type", Request).await;
    let long = Statement { returns: true, ..plain("SELECT repeat('x', 2000000)") };
    refused(&*db, &bed, work([long]), "result_too_large", Request).await;
}

#[tokio::test]
async fn numbers_are_taken_as_text_and_lists_as_arrays() {
    let Some(bed) = bed("values").await else { return };
    let db = bed.participant(2);
    let (text, list) = (|text: &str| Param::Text(text.into()), Param::List);
    let ints = |ints: &[i64]| list(ints.iter().copied().map(Param::Int).collect());
    let table = [
        ("$1::text", Param::Int(42), "42"),
        ("$1::varchar", Param::Real(Real::from(1.5)), "1.5"),
        ("$1::text", Param::Bool(true), "true"),
        ("$1::jsonb", Param::Int(42), "42"),
        ("2 = ANY($1)", ints(&[1, 2]), "true"),
        ("2 = ANY($1)", ints(&[]), "false"),
        ("$1::bigint[]", list(vec![ints(&[1, 2]), ints(&[3, 4])]), "{{1,2},{3,4}}"),
        ("$1::bytea[]", list(vec![Param::Bytes(vec![0, 255])]), r#"{"\\x00ff"}"#),
        ("$1::jsonb", list(vec![Param::Null, text("a\n"), ints(&[1])]), r#"[null, "a\n", [1]]"#),
        // The output of a step is JSON.
        ("$1::numeric[]", text("[0.10000000000000000001, null]"), "{0.10000000000000000001,NULL}"),
        ("$1::text[]", text(r#"["a\"b"]"#), r#"{"a\"b"}"#),
        ("$1::integer[]", text("[2:3]={1,2}"), "[2:3]={1,2}"),
    ];
    for (expression, param, wanted) in table {
        let got =
            row(&*db, &bed, select(format!("SELECT ({expression})::text"), vec![param])).await;
        assert_eq!(got, [text(wanted)], "{expression}");
    }
}

/// No text can end its item, or add another.
#[tokio::test]
async fn the_texts_of_a_list_arrive_as_they_were_sent() {
    let Some(bed) = bed("values").await else { return };
    let db = bed.participant(2);
    let pieces = ["\"", "\\", ",", "{", "}", "NULL", " ", "'", "ü", "\n", ""];
    let pairs = pieces.iter().flat_map(|one| pieces.map(|two| Param::Text(format!("{one}{two}"))));
    let items: Vec<_> = pairs.chain([Param::Null]).collect();
    let read = select("SELECT unnest($1::text[])".into(), vec![Param::List(items.clone())]);
    let read = work([Statement { rows: None, ..read }]);
    let mut prepared = db.prepare(ask(&branch(&bed)), read, AMPLE).await;
    assert_eq!(prepared.rows.remove(0).rows.concat(), items);
}
