//! How connections are made: passwords that change, addresses that contradict the settings, and
//! servers that give fewer connections than they are asked for.

use std::time::Duration;

use futures_util::future::join_all;
use handfast_core::vote::Ack;
use handfast_participants::{Secret, Settings, TlsMode};

use super::bed::{Mysql, bed};
use crate::conformance::{Bed, START, ask, branch, no, plain, until_known, work, yes};

const AMPLE: Duration = Duration::from_secs(30);

/// The address of a user of this bed, who may do all that branches need.
async fn user(bed: &Mysql, settings: &mut Settings, options: &str) -> String {
    let user = format!("user{}", bed.db);
    bed.sql(&format!(
        "CREATE USER '{user}'@'%' IDENTIFIED BY 'first' {options}; \
         GRANT ALL ON {}.* TO '{user}'@'%'",
        bed.db
    ))
    .await;
    if !bed.is_mariadb().await {
        bed.sql(&format!("GRANT XA_RECOVER_ADMIN ON *.* TO '{user}'@'%'")).await;
    }
    let (_, server) = settings.url.rsplit_once('@').expect("an address with a user");
    settings.url = format!("mysql://{user}@{server}");
    settings.secret = Some("first".into());
    user
}

/// A password that is changed in its file is used without a restart.
#[tokio::test]
async fn a_changed_password_is_read_again() {
    let Some(bed) = bed("a_changed_password_is_read_again").await else { return };
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "first\n").unwrap();
    let mut settings = bed.settings();
    let user = user(&bed, &mut settings, "").await;
    settings.secret = Some(Secret::File(file.path().into()));
    let db = handfast_participants::open(settings).unwrap();
    assert!(db.in_doubt().await.is_ok());
    bed.sql(&format!("ALTER USER '{user}'@'%' IDENTIFIED BY 'second'")).await;
    bed.kill().await;
    assert!(db.in_doubt().await.is_err());
    std::fs::write(&file, "second\n").unwrap();
    let id = branch(&bed);
    let proof = yes(db.prepare(ask(&id), work([bed.add(1, 1)]), AMPLE).await);
    assert_eq!(db.commit(id, proof).await, Ack::Finished);
    bed.sql(&format!("DROP USER '{user}'@'%'")).await;
}

/// What an address says must not make less of the setting `tls`.
#[tokio::test]
async fn addresses_do_not_weaken_tls() {
    let Some(bed) = bed("addresses_do_not_weaken_tls").await else { return };
    let open = |tail: &str, tls| {
        let settings = Settings { url: format!("mysql://u:hush@{tail}"), tls, ..bed.settings() };
        handfast_participants::open(settings).err()
    };
    for (tail, word) in [
        ("h/d?require_ssl=false", "require_ssl=false"),
        ("h/d?verify_ca=false", "verify_ca=false"),
        ("h/d?require_ssl=true&verify_identity=false", "verify_identity=false"),
        ("h/d?require_ssl=true&verify%5Fca=false", "verify_ca=false"),
        ("h/d?socket=/tmp/s", "socket"),
        ("h1,h2/d", "several hosts"),
        ("h1:3306,h2:3306/d", "several hosts"),
    ] {
        let why = open(tail, TlsMode::Verify).expect(tail);
        assert!(why.contains(word) && !why.contains("hush"), "{why}");
    }
    assert_eq!(open("h/d?require_ssl=true&verify_ca=true", TlsMode::Verify), None);
    // Where the setting asks for nothing, an address may ask for what it likes.
    assert_eq!(open("127.0.0.1/d?require_ssl=true&verify_ca=false", TlsMode::Off), None);
}

/// The server gives fewer connections than Handfast may use: branches take turns.
#[tokio::test]
async fn fewer_connections_than_allowed_are_shared() {
    let Some(bed) = bed("fewer_connections_than_allowed_are_shared").await else { return };
    let mut settings = bed.settings();
    settings.connections_max = 32;
    settings.connect_timeout = AMPLE;
    let user = user(&bed, &mut settings, "WITH MAX_USER_CONNECTIONS 3").await;
    let db = &handfast_participants::open(settings).unwrap();
    let bed = &bed;
    let run = |key| async move {
        let id = branch(bed);
        let proof = yes(db.prepare(ask(&id), work([bed.add(key, 1)]), AMPLE).await);
        until_known(async || db.commit(id.clone(), proof.clone()).await).await
    };
    let acks = join_all((1..=32).map(run)).await;
    assert!(acks.iter().all(|ack| *ack == Ack::Finished), "{acks:?}");
    assert_eq!(bed.value(32).await, Some(START + 1));
    bed.sql(&format!("DROP USER '{user}'@'%'")).await;
}

/// A result that is too large is refused when that is known, not when its last row is read.
// The driver reads on in a task of its own until the session is killed, which takes a thread.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_large_result_is_not_read_to_its_end() {
    let Some(bed) = bed("a_large_result_is_not_read_to_its_end").await else { return };
    let db = bed.participant(2);
    // 32 to the power of 6 rows take longer than any test. MySQL's hash join would not
    // send the first of them for as long.
    let endless = "SELECT /*+ NO_BNL() */ a.id, a.v FROM t a, t b, t c, t d, t e, t f";
    let endless = handfast_core::work::Statement { returns: true, ..plain(endless) };
    for _ in 0..3 {
        let refused = no(db.prepare(ask(&branch(&bed)), work([endless.clone()]), AMPLE).await);
        assert_eq!(refused.code, "result_too_large");
    }
    let id = branch(&bed);
    let proof = yes(db.prepare(ask(&id), work([bed.add(1, 1)]), AMPLE).await);
    assert_eq!(db.commit(id, proof).await, Ack::Finished);
}

/// A parameter in PostgreSQL's form is told how to be written here.
#[tokio::test]
async fn postgres_parameters_are_recognised() {
    let Some(bed) = bed("postgres_parameters_are_recognised").await else { return };
    let db = bed.participant(2);
    let update = bed.statement("UPDATE t SET v = v + $1 WHERE id = $2", &bed.add(1, 1).params);
    let refused = no(db.prepare(ask(&branch(&bed)), work([update]), AMPLE).await);
    assert_eq!(refused.code, "sql_syntax");
    assert!(refused.message.contains("write ? instead of $1"), "{}", refused.message);
}

#[tokio::test]
async fn closing_ends_though_the_server_is_silent() {
    let Some(bed) = bed("closing_ends_though_the_server_is_silent").await else { return };
    let open = |url| bed.open(|settings| settings.url = url);
    let url = bed.settings().url;
    crate::conformance::closing_ends_though_the_server_is_silent(&bed, &url, open).await;
}
