//! Tests which rows are predicted for statements. A wrongly predicted row makes transactions wait
//! for each other without need, and a missed row makes them wait in the database.

use handfast_core::work::Sql;

use super::*;

fn branch(statements: &[(&str, &[i64])]) -> Work {
    let statement = |(text, params): &(&str, &[i64])| Statement {
        text: (*text).into(),
        params: params.iter().copied().map(Param::Int).collect(),
        ..Statement::default()
    };
    Work::Sql(Sql { statements: statements.iter().map(statement).collect(), ..Sql::default() })
}

fn of(resource: &str, work: &Work) -> Vec<Row> {
    super::of(resource, work).0
}

fn rows(text: &str, params: &[i64]) -> Vec<Row> {
    of("bank", &branch(&[(text, params)]))
}

const SAME_ROW: [(&str, &[i64]); 14] = [
    ("UPDATE account SET balance = balance - $1 WHERE id = $2 AND balance >= $1", &[100, 7]),
    ("update ACCOUNT set balance = balance + ? where id = ?;", &[3, 7]),
    ("UPDATE account a SET n = 1, version = 4 WHERE a.id = '7' AND version = 3", &[]),
    ("UPDATE account SET note = 'WHERE id = 8, it''s' WHERE id = $1::bigint RETURNING n", &[7]),
    (r#"UPDATE "account" SET "n" = ("account"."n" + 1) WHERE ("account"."id" = 7)"#, &[]),
    ("/* a */ UPDATE `account` SET n = (SELECT 1 FROM t WHERE x = 2) -- b\nWHERE id = 7", &[]),
    ("UPDATE ONLY account AS a SET n = 1 WHERE id = 7 AND NOT frozen AND gone IS NULL", &[]),
    ("DELETE FROM account WHERE id = $1 RETURNING *", &[7]),
    ("SELECT n FROM account WHERE id = $1 FOR UPDATE", &[7]),
    ("SELECT n FROM account WHERE id = 7 ORDER BY id LIMIT 1 FOR NO KEY UPDATE", &[]),
    ("UPDATE account SET n = 1 WHERE id IN ($1)", &[7]),
    (
        "INSERT INTO account (n, id, at) VALUES (1, 7, now()) ON CONFLICT (id) DO UPDATE SET n = 2",
        &[],
    ),
    ("INSERT INTO account (id, n) VALUES (?, ?) ON DUPLICATE KEY UPDATE n = n + ?", &[7, 1, 1]),
    ("INSERT INTO account (id, n) VALUES (7, 2) AS new ON DUPLICATE KEY UPDATE n = new.n", &[]),
];

#[test]
fn one_row_has_one_id_however_it_is_written() {
    let row = rows("UPDATE account SET n = 0 WHERE id = 7", &[]);
    assert!(matches!(row[..], [Row { is_shared: false, .. }]));
    for (text, params) in SAME_ROW {
        assert_eq!(rows(text, params), row, "{text}");
    }
    let shared = [Row { is_shared: true, ..row[0] }];
    assert_eq!(rows("SELECT n FROM account WHERE id = 7 FOR SHARE", &[]), shared);
    assert_eq!(rows("SELECT n FROM account WHERE id = 7 LOCK IN SHARE MODE", &[]), shared);
    assert_eq!(rows("SELECT n FROM account WHERE id IN (8, 7) FOR UPDATE", &[])[1], row[0]);
    assert_eq!(
        rows("UPDATE t SET n = 1 WHERE a = 1 AND b = 2", &[]),
        rows("UPDATE t SET n = 1 WHERE (b = 2) AND a IN (1)", &[])
    );
}

#[test]
fn other_rows_have_other_ids() {
    let update = "UPDATE account SET n = n + $1 WHERE id = $2";
    let tenant = "SELECT set_config('app.tenant', $1, true)";
    let mut all = [
        rows(update, &[1, 7]),
        rows(update, &[7, 1]),
        of("other", &branch(&[(update, &[1, 7])])),
        of("bank", &branch(&[(tenant, &[1]), (update, &[1, 7])])),
        of("bank", &branch(&[(tenant, &[2]), (update, &[1, 7])])),
        of("bank", &branch(&[("SET LOCAL search_path = a", &[]), (update, &[1, 7])])),
        rows("UPDATE a.account SET n = 1 WHERE id = 7", &[]),
        rows("UPDATE b.account SET n = 1 WHERE id = 7", &[]),
        rows("UPDATE account SET n = 1 WHERE owner = 7", &[]),
        rows("UPDATE account SET n = 1 WHERE id = 7 AND tenant = 1", &[]),
        rows("UPDATE account SET n = 1 WHERE id = 1 AND tenant = 7", &[]),
    ]
    .concat();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), 11);
}

#[test]
fn a_statement_that_may_mean_other_rows_predicts_none() {
    for text in [
        "SELECT n FROM account WHERE id = 7",
        "SELECT n FROM account WHERE id = 7 FOR KEY SHARE",
        "SELECT n FROM account WHERE id = 7 FOR UPDATE NOWAIT",
        "SELECT id FROM job WHERE queue = 1 LIMIT 1 FOR UPDATE SKIP LOCKED",
        "SELECT transfer(1, 7)",
        "INSERT INTO account (id, n) VALUES (7, 1)",
        "INSERT INTO account (id, n) VALUES (7, 1) ON CONFLICT (id) DO NOTHING",
        "INSERT INTO account (id, n) VALUES (uuid(), 1) ON DUPLICATE KEY UPDATE n = 1",
        "UPDATE account SET n = 1",
        "UPDATE job SET state = 'taken' WHERE state = 'new'",
        "UPDATE job SET taken = 1 WHERE queue = 1 LIMIT 1",
        "UPDATE account SET n = 1 WHERE tenant = 1 AND id > 7",
        "UPDATE account SET n = 1 WHERE tenant = 1 AND id = ANY('{7}')",
        "UPDATE account SET n = 1 WHERE tenant = 1 AND id = \"bob\"",
        "UPDATE account SET n = 1 WHERE tenant = 1 AND id IN (SELECT 7)",
        "UPDATE account SET n = 1 WHERE tenant = 1 AND NOT id = 7",
        "UPDATE account SET n = 1 WHERE tenant = 1 AND id IS NOT DISTINCT FROM 7",
        "UPDATE account SET n = 1 WHERE id = 7 OR id = 8",
        "UPDATE account SET n = 1 WHERE id = 7 + 1",
        "UPDATE account SET n = 1 WHERE id = $1",
        "UPDATE account SET n = 1 FROM owner WHERE owner.id = 7",
        "UPDATE account JOIN owner USING (x) SET n = 1 WHERE owner.id = 7",
        "DELETE FROM account USING owner WHERE owner.id = 7",
    ] {
        assert_eq!(rows(text, &[]), [], "{text}");
    }
}

#[test]
fn damaged_statements_are_read_without_a_panic() {
    let pieces = ["(", ")", "'", "\"", "`", "/*", "--", "$", "$0", "?", ".", ",", "ß", " IN ", " "];
    let mut seed = 1_u64;
    let mut below = |bound: usize| {
        seed = hash(seed);
        seed as usize % bound
    };
    let mut predicted = 0;
    for round in 0..20_000 {
        let (text, params) = SAME_ROW[round % SAME_ROW.len()];
        let mut text = text.to_owned();
        for _ in 0..=below(3) {
            let from = text.floor_char_boundary(below(text.len() + 1));
            let to = text.floor_char_boundary(from + below(12));
            text.replace_range(from..to, pieces[below(pieces.len())]);
        }
        predicted += rows(&text, params).len();
    }
    assert!((1_000..19_000).contains(&predicted), "{predicted}");
    let deep = format!("DELETE FROM t WHERE {}id = 1{}", "(".repeat(30_000), ")".repeat(30_000));
    assert_eq!(rows(&deep, &[]), []);
}
