//! How the server is reached: by what address, through what, and when there is little room.

use std::{fs, path::Path, sync::Arc, time::Duration};

use futures_util::future::join_all;
use handfast_core::vote::{Ack, Vote};
use handfast_participants::{Level, Participant, Settings, TlsMode};
use handfast_testkit::{Process, free_port};

use super::{
    bed::{Postgres, bed},
    server::Server,
};
use crate::conformance::{AMPLE, Bed, START, ask, branch, no, plain, until_known, work, yes};

/// Work that finds no free connection waits for one, and leaves some to those who would set others
/// free.
#[tokio::test]
async fn fewer_connections_than_allowed_are_enough() {
    let Some(bed) = bed("few").await else { return };
    let name = bed.table();
    let make = format!(
        "CREATE ROLE {name} LOGIN CONNECTION LIMIT 3; GRANT ALL ON {name} TO {name}; \
         GRANT ALL ON handfast_marker TO {name}"
    );
    bed.open(|_| {}).in_doubt().await.unwrap();
    bed.client.batch_execute(&make).await.unwrap();
    let db = bed.open(|settings| {
        settings.connections_max = 16;
        settings.connect_timeout = AMPLE;
        settings.url = bed.url_for(&name, None);
    });
    let transfer = async || {
        let id = branch(&bed);
        // Each waits for the one before it to be finished.
        let proof = yes(db.prepare(ask(&id), work([bed.add(1, 1)]), AMPLE).await);
        until_known(async || db.commit(id.clone(), proof.clone()).await).await
    };
    let ends = join_all((0..40).map(|_| transfer())).await;
    assert!(ends.iter().all(|end| *end == Ack::Finished), "{ends:?}");
    assert_eq!(bed.value(1).await, Some(START + 40));
}

/// PgBouncer before the server; answers its address.
async fn pooler(server: &Server, mode: &str) -> (Process, String) {
    let places = ["/usr/sbin/pgbouncer", "/usr/bin/pgbouncer", "/usr/local/bin/pgbouncer"];
    let program = places.iter().map(Path::new).find(|place| place.exists());
    let program = program.expect("pgbouncer is installed; `cargo xtask prepare` does that");
    let (port, file) = (free_port().unwrap(), server.directory().join(format!("{mode}.ini")));
    let config = format!(
        "[databases]\npostgres = host=127.0.0.1 port={} dbname=postgres user=postgres\n\
         [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
         auth_type = any\npool_mode = {mode}\n",
        server.port()
    );
    fs::write(&file, config).unwrap();
    let pooler = Process::spawn(server.program(program).arg("-q").arg(&file)).unwrap();
    let url = format!("postgres://postgres@127.0.0.1:{port}/postgres");
    while tokio_postgres::connect(&url, tokio_postgres::NoTls).await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    (pooler, url)
}

fn open(bed: &Postgres, url: &str) -> Arc<dyn Participant> {
    bed.open(|settings| settings.url = url.into())
}

/// What such a pooler gives to others would carry our settings: they could no longer write.
#[tokio::test]
async fn a_pooler_that_shares_sessions_is_refused_before_anything_is_set() {
    let Some(bed) = bed("poolers").await else { return };
    let server = Server::new("poolers", &[]).await.unwrap();
    let select = || work([crate::conformance::plain("SELECT 1")]);
    for (mode, is_shared) in [("transaction", true), ("statement", true), ("session", false)] {
        let (_pooler, url) = pooler(&server, mode).await;
        let db = open(&bed, &url);
        let found = db.check().await;
        let refused = found.iter().any(|one| one.code == "session_shared");
        assert_eq!(refused, is_shared, "{mode}: {found:?}");
        let prepared = db.prepare(ask(&branch(&bed)), select(), AMPLE).await;
        if !is_shared {
            assert_eq!(prepared.vote, Vote::ReadOnly);
            continue;
        }
        let refusal = no(prepared);
        assert!(refusal.message.contains("pool_mode = session"), "{}", refusal.message);
        let (other, driver) =
            tokio_postgres::connect(&url, tokio_postgres::NoTls).await.expect("another user");
        tokio::spawn(driver);
        let seen = other.simple_query("SHOW default_transaction_read_only").await.unwrap();
        let seen = format!("{seen:?}");
        assert!(seen.contains("off") && !seen.contains("\"on\""), "{mode}: {seen}");
    }
}

#[tokio::test]
async fn a_unix_socket_is_an_address() {
    let Some(bed) = bed("socket").await else { return };
    let server = Server::new("socket", &[]).await.unwrap();
    let directory = server.directory().to_str().unwrap().replace('/', "%2F");
    let url = format!("postgres://postgres@{directory}:{}/postgres", server.port());
    let db = open(&bed, &url);
    assert!(db.check().await.iter().all(|one| one.level < Level::Error));
    let verify = Settings { url, tls: TlsMode::Verify, ..bed.settings() };
    let why = handfast_participants::open(verify).err().unwrap();
    assert!(why.contains("tls = \"off\""), "{why}");
}

/// The setting `tls` alone decides; an address that says otherwise is not half obeyed.
#[tokio::test]
async fn an_address_does_not_contradict_tls() {
    let Some(bed) = bed("sslmode").await else { return };
    let open = |mode: &str, tls| {
        let url = format!("{}?connect_timeout=5&sslmode={mode}", bed.url);
        handfast_participants::open(Settings { url, tls, ..bed.settings() })
    };
    for (mode, tls) in [
        ("disable", TlsMode::Off),
        ("prefer", TlsMode::Off),
        ("allow", TlsMode::Verify),
        ("prefer", TlsMode::Verify),
        ("require", TlsMode::Verify),
        ("verify-full", TlsMode::Verify),
    ] {
        assert!(open(mode, tls).is_ok(), "{mode}, {tls:?}");
    }
    for (mode, tls, said) in [
        ("require", TlsMode::Off, "tls = \"verify\""),
        ("verify-full", TlsMode::Off, "tls = \"verify\""),
        ("disable", TlsMode::Verify, "tls = \"off\""),
        ("nonsense", TlsMode::Off, "unknown sslmode"),
    ] {
        let why = open(mode, tls).err().unwrap();
        assert!(why.contains(said), "{mode}, {tls:?}: {why}");
    }
}

/// Many libraries take `schema` in an address; what none takes is named, without its value.
#[tokio::test]
async fn the_schema_in_an_address_is_the_search_path() {
    let Some(bed) = bed("schema").await else { return };
    let schema = format!("{}_Schema", bed.table());
    let make = format!("CREATE SCHEMA \"{schema}\"; CREATE TABLE \"{schema}\".only_there (a int)");
    bed.client.batch_execute(&make).await.unwrap();
    let open = |query: &str| {
        let url = format!("{}?{query}", bed.url);
        handfast_participants::open(Settings { url, ..bed.settings() })
    };
    let db = open(&format!("connect_timeout=5&schema={schema}")).unwrap();
    let insert = work([plain("INSERT INTO only_there VALUES (1)")]);
    let id = branch(&bed);
    let proof = yes(db.prepare(ask(&id), insert, AMPLE).await);
    assert_eq!(db.abort(id, proof).await, Ack::Finished);
    for (query, said) in [
        ("connect_timeout=5&pool_size=hush", "`pool_size`"),
        ("connect_timeout=hush", "`connect_timeout`"),
        ("schema=hush%22", "letters, digits"),
        ("options=-cwork_mem%3D1MB&schema=hush", "beside `options`"),
    ] {
        let why = open(query).err().unwrap();
        assert!(why.contains(said) && !why.contains("hush"), "{query}: {why}");
    }
    let url = "postgres://bank:12?hush=2@127.0.0.1/bank?pool_size=3".into();
    let why = handfast_participants::open(Settings { url, ..bed.settings() }).err().unwrap();
    assert!(!why.contains("hush"), "{why}");
}

/// As on Aurora, which keeps no log of its own.
#[tokio::test]
async fn a_server_that_hides_its_log_works() {
    let Some(bed) = bed("aurora").await else { return };
    let server = Server::new("aurora", &[]).await.unwrap();
    let client = server.client().await;
    client.batch_execute("CREATE ROLE app LOGIN").await.unwrap();
    client.batch_execute("CREATE DATABASE app OWNER app").await.unwrap();
    let port = server.port();
    let owner = super::bed::connect(&format!("postgres://postgres@127.0.0.1:{port}/app")).await;
    let hide = "REVOKE EXECUTE ON FUNCTION pg_current_wal_lsn() FROM PUBLIC; \
                CREATE TABLE t (a int); GRANT ALL ON t TO app";
    owner.batch_execute(hide).await.unwrap();
    let db = open(&bed, &format!("postgres://app@127.0.0.1:{port}/app"));
    assert!(db.check().await.iter().any(|one| one.code == "timeline_hidden"));
    let insert = || work([crate::conformance::plain("INSERT INTO t VALUES (1)")]);
    let id = branch(&bed);
    let proof = yes(db.prepare(ask(&id), insert(), AMPLE).await);
    for _ in 0..2 {
        assert_eq!(db.commit(id.clone(), proof.clone()).await, Ack::Finished);
    }
    let id = branch(&bed);
    let proof = yes(db.prepare(ask(&id), insert(), AMPLE).await);
    assert_eq!(db.abort(id.clone(), proof.clone()).await, Ack::Finished);
    assert!(matches!(db.commit(id, proof).await, Ack::Broken(_)));
}

#[tokio::test]
async fn closing_ends_though_the_server_is_silent() {
    let Some(bed) = bed("closing_ends_though_the_server_is_silent").await else { return };
    let open = |url| bed.open(|settings| settings.url = url);
    let url = bed.settings().url;
    crate::conformance::closing_ends_though_the_server_is_silent(&bed, &url, open).await;
}
