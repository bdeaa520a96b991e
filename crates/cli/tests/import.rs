//! `stream import` and `export` against a real node and real databases.

use handfast_client::wire::NewEvent;
use handfast_testkit::server_url;
use mysql_async::prelude::Queryable as _;

use crate::live::Node;

const ROWS: [&str; 5] = ["import", "--stream", "c-{id}", "--type", "Imported"];

fn import(node: &Node, rows: &str, flags: &[&str]) -> (i32, String, String) {
    node.stream(&[&ROWS[..], &[&node.file("rows.jsonl", rows)], flags].concat())
}

#[test]
fn an_import_goes_on_after_a_failure_and_doubles_nothing() {
    let node = Node::start();
    let rows: Vec<_> = (0..1_500).map(|id| format!("{{\"id\": {id}}}\r\n")).collect();
    node.done(&["append", "c-taken", "Opened"]);
    let (code, _, err) = import(&node, &(rows[..1_000].concat() + "{\"id\": \"taken\"}"), &[]);
    assert!(code == 1 && err.contains("line 1001") && err.contains("1000 events"), "{err}");
    let moved = ["\u{feff}", &rows[700..].concat(), "\n", &rows[..700].concat()].concat();
    assert_eq!(import(&node, &moved, &[]).1, "500 events appended, 1000 were there already\n");
    assert_eq!(node.events(&[]).len(), 1_501);

    let changed = "{\"id\": 7, \"new\": true}\n{\"id\": \"x\"}";
    let (code, _, err) = import(&node, changed, &[]);
    assert!(code == 1 && err.contains("line 1") && err.contains("c-7"), "{err}");
    assert!(import(&node, changed, &["--skip-existing"]).1.contains("1 rows skipped"));
    for (rows, flags, why) in [
        ("{\"id\": -1}\n{\"id\": -1}", &[][..], "unique key"),
        ("{\"id\": -1}\n7", &[], "JSON Lines"),
        ("{\"id\": -1, \"name\": 1}", &["--personal", "nmae"], "no column `nmae`"),
        ("{\"id\": -1}", &["--personal", "id"], "never be forgotten"),
    ] {
        let (code, _, err) = import(&node, rows, flags);
        assert!(code == 2 && err.contains(why), "{err}");
    }
    assert_eq!(node.events(&[]).len(), 1_502);
}

#[test]
fn a_wrong_last_row_is_found_before_the_first_is_appended() {
    let node = Node::start();
    let schema = "type: Imported\nversions:\n  - schema: {properties: {sum: {type: number}}}";
    assert_eq!(node.run(&["schema", "add", &node.file("schema.yaml", schema)]).0, 0);
    let refused = |(code, _, err): (i32, String, String), place: &str, why: &str| {
        assert!(code == 2 && err.contains(place) && err.contains(why), "{code}: {err:.300}");
        assert!(node.events(&[]).is_empty());
    };
    let rows: String = (0..1_100).map(|id| format!("{{\"id\":{id},\"name\":\"\"}}\n")).collect();
    let named = |bytes| format!("{rows}{{\"id\":-1,\"name\":\"{}\"}}", "x".repeat(bytes));
    for (rows, why) in [
        (named(1 << 20), "more than 1048576"),
        (format!("{rows}{{\"id\":null}}"), "cannot be in a name"),
        (format!("{rows}{{\"id\":\"{}\"}}", "x".repeat(300)), "longer than 256 bytes"),
        (format!("{rows}{{\"id\":-1,\"sum\":\"a\"}}"), "does not fit version 1"),
    ] {
        refused(import(&node, &rows, &[]), "line 1101", why);
    }
    let csv: String = (0..1_100).map(|id| format!("{id},a\n")).collect();
    let csv = node.file("rows.csv", format!("id,name\n{csv}-1,{}", "x".repeat(1 << 20)));
    refused(node.stream(&[&ROWS[..], &[&csv]].concat()), "line 1102", "more than 1048576");
    let event = |id| format!("{{\"stream\":\"s\",\"type\":\"T\",\"id\":\"{}\"}}\n", id % 1_100);
    let events = node.file("events.jsonl", (0..=1_100).map(event).collect::<String>());
    refused(node.stream(&["import", &events]), "line 1101", "has the id `0` too");

    // Personal data counts as it is stored, with its subject, encryption and lengths.
    let (personal, most) = (["--personal", "name"], (1 << 20) - 62);
    refused(import(&node, &named(most + 1), &personal), "line 1101", "has 1048577 bytes");
    assert_eq!(import(&node, &named(most), &personal).1, "1101 events appended\n");
}

#[test]
fn an_export_is_imported_as_it_was() {
    let (from, to) = (Node::start(), Node::start());
    let rows = "{\"id\": 1, \"sum\": 1.10, \"name\": \"Ada\"}\n{\"id\": 2, \"name\": \"Eve\"}";
    assert_eq!(import(&from, rows, &["--personal", "name", "--tag", "id:{id}"]).0, 0);
    from.done(&["append", "c-1", "Moved", "--data", "12345678901234567890123"]);
    assert_eq!(from.run(&["subject", "forget", "c-2", "--reason", "asked"]).0, 0);
    let file = from.file("export.jsonl", "old");
    assert_eq!(from.stream(&["export", "-o", &file]).2, "4 events exported, up to position 4\n");
    // The notice that a subject was forgotten is the node's own.
    let (_, out, err) = to.stream(&["import", &file]);
    assert!(out == "3 events appended\n" && err.contains("1 events of"), "{out}{err}");
    assert_eq!(to.stream(&["import", &file]).1, "0 events appended, 3 were there already\n");
    for (before, mut after) in from.events(&[]).into_iter().zip(to.events(&[])) {
        let time = chrono::DateTime::parse_from_rfc3339(&after.time.take().unwrap()).unwrap();
        assert_eq!(time.timestamp_millis() as u64, before.at_ms);
        assert_eq!(NewEvent::from(before), NewEvent::from(after));
    }
    let text = to.done(&["read"]);
    assert!(text.contains(r#"{"id":1,"sum":1.10}  c-1={"name":"Ada"}  id:1"#), "{text}");
    assert!(text.contains("c-2=(forgotten)"), "{text}");
}

/// The addresses of PostgreSQL and of MariaDB or MySQL.
fn databases() -> Option<(String, String)> {
    server_url("HANDFAST_TEST_POSTGRES").zip(server_url("HANDFAST_TEST_MYSQL"))
}

#[tokio::test]
async fn a_table_is_imported_whole_or_not_at_all() {
    let Some((postgres, mysql)) = databases() else { return };
    let (client, connection) =
        tokio_postgres::connect(&postgres, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    let create = "DROP TABLE IF EXISTS hf_policy; DROP ROLE IF EXISTS hf_tenant; \
                  CREATE ROLE hf_tenant LOGIN PASSWORD 'tenant'; \
                  CREATE TABLE hf_policy AS SELECT generate_series(1, 3) AS id; \
                  GRANT SELECT ON hf_policy TO hf_tenant; \
                  ALTER TABLE hf_policy ENABLE ROW LEVEL SECURITY; \
                  CREATE POLICY own ON hf_policy USING (id = 1)";
    client.batch_execute(create).await.unwrap();
    let node = Node::start();
    let import =
        |table, from| node.stream(&[&ROWS[..], &["--table", table, "--from", from]].concat());
    let tenant = format!("postgres://hf_tenant:tenant@{}", postgres.rsplit_once('@').unwrap().1);
    let (code, _, err) = import("hf_policy", &tenant);
    assert!(code == 2 && err.contains("BYPASSRLS") && node.events(&[]).is_empty(), "{err}");
    client.batch_execute("ALTER ROLE hf_tenant BYPASSRLS").await.unwrap();
    assert_eq!(import("hf_policy", &tenant).1, "3 events appended\n");

    let mut conn = mysql_async::Conn::from_url(mysql.replace("mariadb:", "mysql:")).await.unwrap();
    let create = "DROP TABLE IF EXISTS hf_hidden; \
                  CREATE TABLE hf_hidden (id int, `a.``b` int INVISIBLE); \
                  INSERT INTO hf_hidden (id, `a.``b`) VALUES (4, 5)";
    conn.query_drop(create).await.unwrap();
    conn.disconnect().await.unwrap();
    assert_eq!(import("hf_hidden", &mysql).0, 0);
    assert_eq!(node.events(&[])[3].data.text(), r#"{"id":4,"a.`b":5}"#);
}

#[tokio::test]
async fn tables_of_all_databases_give_the_same_events() {
    let Some((postgres, mysql)) = databases() else { return };
    let postgres = postgres.as_str();
    let create = |bytes: &str, value: &str| {
        format!(
            "DROP TABLE IF EXISTS hf_import; CREATE TABLE hf_import \
             (id bigint, r text, sum decimal(20, 2), day date, photo {bytes}, note text); \
             INSERT INTO hf_import \
             VALUES (9007199254740993, 'é\"', 1.25, '2026-01-31', {value}, NULL)"
        )
    };
    let (client, connection) =
        tokio_postgres::connect(postgres, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    client.batch_execute(&create("bytea", "'\\x00ff'")).await.unwrap();
    let mut conn = mysql_async::Conn::from_url(mysql.replace("mariadb:", "mysql:")).await.unwrap();
    conn.query_drop(create("blob", "x'00ff'")).await.unwrap();
    conn.disconnect().await.unwrap();
    let node = Node::start();
    let sqlite = node.file("shop.db", "");
    rusqlite::Connection::open(&sqlite).unwrap().execute_batch(&create("blob", "x'00ff'")).unwrap();
    let config = node.file("handfast.toml", format!("[resources.shop]\nurl = {postgres:?}"));

    for from in [&[postgres][..], &[&mysql], &[&sqlite], &["shop", "--config", &config]] {
        let args = |table| [&ROWS[..], &["--table", table, "--from"], from].concat();
        assert_eq!(node.stream(&args("hf_import; DROP TABLE hf_import")).0, 2);
        assert!(node.done(&args("hf_import")).contains("1 "));
    }
    let [event] = &node.events(&[])[..] else { panic!("the same row is the same event") };
    let data = r#""r":"é\"","sum":1.25,"day":"2026-01-31","photo":"\\x00ff","note":null}"#;
    assert_eq!(event.data.text(), format!("{{\"id\":9007199254740993,{data}"));
}
