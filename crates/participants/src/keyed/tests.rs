use super::{
    Dialect::{Mysql, Postgres},
    *,
};

/// Has the keys `id` and `(bank, code)`.
fn table() -> Table {
    let columns = [
        ("id", Kind::Whole, false),
        ("bank", Kind::Whole, false),
        ("code", Kind::Text, false),
        ("user", Kind::Text, false),
        ("v", Kind::Whole, false),
        ("cents", Kind::Decimal(2), false),
        ("maybe", Kind::Whole, true),
        ("rate", Kind::Other, false),
    ];
    let columns =
        columns.map(|(name, kind, takes_null)| (name.into(), Column { kind, takes_null }));
    let keys = [&["id"][..], &["bank", "code"], &["user"]];
    let keys = keys.map(|key| key.iter().map(|&name| name.into()).collect());
    Table { columns: columns.into(), keys: keys.into() }
}

fn is_keyed(dialect: Dialect, text: &str, params: &[Param]) -> bool {
    grammar::read(dialect, text).is_some_and(|shape| table().covers(dialect, &shape, params))
}

#[test]
fn statements_of_postgres_are_judged() {
    for text in [
        "update T set v = v - $1 where ID = $2 and v >= $1 returning v as left_over;",
        "UPDATE public.\"t\" SET code = code || 'it''s' WHERE $1::bigint = t.id -- OR true",
        "DELETE FROM t WHERE code = CAST($1 AS text) AND maybe IS NOT NULL AND bank = 7",
        "INSERT INTO t (id, v) VALUES ($1, DEFAULT), (2, -$2::numeric(9, 2)) RETURNING *",
        "SELECT t.v, id FROM t WHERE \"user\" = $1 FOR UPDATE",
    ] {
        assert!(is_keyed(Postgres, text, &[]), "{text}");
    }
    for text in [
        "SELECT v FROM t WHERE id = 1",
        "SELECT v FROM t WHERE id = 1 FOR UPDATE SKIP LOCKED",
        "SELECT t.total FROM t WHERE id = 1 FOR UPDATE",
        "SELECT count(*) FROM t WHERE id = 1 FOR UPDATE",
        "DELETE FROM t WHERE bank = 1",
        "DELETE FROM t WHERE id >= 1",
        "DELETE FROM t WHERE id = v",
        "DELETE FROM t WHERE id = NULL",
        "DELETE FROM t WHERE id IS NULL",
        "DELETE FROM t WHERE id % 2 = 1",
        "DELETE FROM t WHERE id = $1::float8",
        "DELETE FROM t WHERE user = $1",
        "DELETE FROM t WHERE \"ID\" = 1",
        "DELETE FROM t WHERE id = 1 -- \r OR true",
        "DELETE FROM t WHERE v = 1 /* /* */ AND id = 1 -- */",
        "DELETE FROM t USING u WHERE id = 1",
        "INSERT INTO t VALUES ($1::own_type)",
        "INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING",
        "INSERT INTO t SELECT 1",
    ] {
        assert!(!is_keyed(Postgres, text, &[]), "{text}");
    }
}

#[test]
fn mysql_needs_fitting_values_and_a_certain_change() {
    let (int, text) = (Param::Int, |text: &str| Param::Text(text.into()));
    let add = |column| format!("UPDATE `t` SET {column} = {column} + ? WHERE ID = ?");
    let by_code = || "DELETE FROM t WHERE bank = ? AND code = ?".to_owned();
    for (statement, params, expected) in [
        (add("v"), [int(-1), int(1)], true),
        (add("v"), [text("5"), text("17")], true),
        (add("cents"), [text("-0.010"), int(1)], true),
        (add("cents"), [text("0.001"), int(1)], false),
        (add("v"), [int(0), int(1)], false),
        (add("v"), [Param::Null, int(1)], false),
        (add("v"), [int(1), text("9007199254740993")], false),
        (add("v"), [int(1), Param::Real(1.0.into())], false),
        (add("maybe"), [int(1), int(1)], false),
        (add("rate"), [int(1), int(1)], false),
        (by_code(), [int(1), text("a")], true),
        (by_code(), [int(1), int(1)], false),
    ] {
        assert_eq!(is_keyed(Mysql, &statement, &params), expected, "{statement} {params:?}");
    }
    for text in [
        "UPDATE t SET v = 1 WHERE id = 1",
        "UPDATE t SET v = bank + 1 WHERE id = 1",
        "UPDATE t SET v = v + 1 * 0 WHERE id = 1",
        "UPDATE t SET v = v + 1, V = V - 1 WHERE id = 1",
        "UPDATE IGNORE t SET v = v + 1 WHERE id = 1",
        "SELECT v FROM t WHERE id = 1 FOR UPDATE",
        "DELETE FROM t WHERE id = 1 AND v = 1 || 1",
        "DELETE FROM t WHERE id = 1 /*! OR 1 */",
        "DELETE FROM t WHERE id = 1 --1 OR 1",
    ] {
        assert!(!is_keyed(Mysql, text, &[]), "{text}");
    }
}

#[test]
fn a_row_must_be_expected_and_a_session_is_not_keyed() {
    let sql = |rows| {
        let text = "DELETE FROM t WHERE id = 1".into();
        Sql { statements: vec![Statement { text, rows, ..Statement::default() }], ..Sql::default() }
    };
    let found = [Some(1), Some(0), None].map(|rows| shapes(Postgres, &sql(rows)).is_some());
    assert_eq!(found, [true, false, false]);
    assert!(shapes(Postgres, &Sql::default()).is_none());
}

/// Blanks, comments and capitals change nothing. Whatever reads more rows makes a statement not
/// keyed, wherever it stands. No text makes the reader panic.
#[test]
fn random_statements_are_keyed_until_they_are_spoiled() {
    const KEYED: [&str; 3] = [
        "update t set v = v + 1 , code = 'a--b' where id = 7 and ( v - 1 ) >= 0",
        "delete from s . t where bank = 1 and code = '/*' returning v , id",
        "insert into t ( id , v ) values ( 1 , 2 * 3 ) , ( 4 , null )",
    ];
    const BLANKS: [&str; 5] = [" ", "\r\n\t", "/**/", " /* ' or é */ ", " -- or ' /*\n"];
    const SPOILERS: [&str; 8] = [
        "or v = 1",
        "+ (select 1)",
        "(select v from u)",
        "+ f(1)",
        "f()",
        "/*! or 1 */",
        "join u",
        "; delete from u",
    ];
    const NOISE: [&str; 12] = ["'", "\"", "`", "/*", "*/", "--", "$", "?", "é", "(", "1.", "::"];
    for seed in 1..=2000_u64 {
        let mut state = seed;
        let mut below = |bound: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % bound
        };
        let (dialect, plain) = ([Postgres, Mysql][below(2)], KEYED[below(KEYED.len())]);
        let mut parts: Vec<String> = Vec::new();
        for word in plain.split(' ') {
            let is_raised = word.len() > 1 && below(2) == 0;
            let word = if is_raised { word.to_uppercase() } else { word.into() };
            parts.push(word + BLANKS[below(BLANKS.len())]);
        }
        let text = parts.concat();
        assert_eq!(grammar::read(dialect, &text), grammar::read(dialect, plain), "seed {seed}");
        assert!(is_keyed(dialect, &text, &[]), "seed {seed}: {text}");
        parts.insert(below(parts.len() + 1), format!("{} ", SPOILERS[below(SPOILERS.len())]));
        assert!(!is_keyed(dialect, &parts.concat(), &[]), "seed {seed}: {}", parts.concat());
        for _ in 0..3 {
            parts.insert(below(parts.len() + 1), NOISE[below(NOISE.len())].into());
            is_keyed(dialect, &parts.concat(), &[]);
        }
    }
    assert!(!is_keyed(Postgres, &format!("INSERT INTO t VALUES {}", "(".repeat(100_000)), &[]));
}
