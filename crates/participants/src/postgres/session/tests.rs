use std::time::Duration;

use handfast_core::id::{BranchId, Cluster, RunId};

use super::*;
use crate::{
    Settings, TlsMode,
    postgres::pool::{Lease, Pool},
};

async fn session(case: &str) -> Option<Lease> {
    let Ok(urls) = std::env::var("HANDFAST_TEST_POSTGRES") else {
        return handfast_testkit::skip(&format!(
            "HANDFAST_TEST_POSTGRES names no server for {case}"
        ));
    };
    let settings = Settings {
        name: "test".into(),
        url: urls.split(',').next().expect("one at least").into(),
        secret: None,
        ca_file: None,
        tls: TlsMode::Off,
        connections_max: 2,
        connect_timeout: Duration::from_secs(5),
        statement_timeout: Duration::from_secs(5),
        lock_timeout: Duration::from_secs(5),
        marker_table: "handfast_marker".into(),
        service: Default::default(),
        cluster: Cluster::new("session").expect("a name"),
        start: crate::Start::default(),
    };
    let pool = Pool::new(&settings).expect("good settings");
    Some(pool.work().await.expect("the server is there"))
}

/// The server answers a bare PREPARE TRANSACTION there with success, and means ROLLBACK.
#[tokio::test]
async fn a_failed_block_is_not_prepared() {
    let Some(Lease { session, .. }) = session("a_failed_block_is_not_prepared").await else {
        return;
    };
    let cluster = Cluster::new("session").expect("a name");
    let run = RunId { epoch: 1, number: std::process::id().into() };
    let branch = Branch { id: BranchId { cluster, run, index: 0 }, gid: "a".into() };
    let begin = format!("BEGIN; SET LOCAL application_name = '{}'", branch.id);
    for end in ["SELECT 1 / 0", "ROLLBACK"] {
        session.client().batch_execute(&begin).await.expect("a block");
        let _ = session.client().batch_execute(end).await;
        let why = session.prepare(&branch).await.err().expect("it must not be prepared");
        // Without a block the message is one by itself, which may not write a mark.
        assert_eq!(why.state(), if end == "ROLLBACK" { "25006" } else { "25P02" });
        let _ = session.client().batch_execute("ROLLBACK").await;
        assert!(matches!(session.end_prepared("ROLLBACK", &branch.id).await, Ok(false)));
    }
}

/// Statements are sent along with their BEGIN; should that fail, they must not count.
#[tokio::test]
async fn nothing_is_written_outside_of_a_block() {
    let Some(Lease { session, .. }) = session("nothing_is_written_outside").await else {
        return;
    };
    let stray = session.client().batch_execute("CREATE TABLE hf_stray (a int)").await;
    assert_eq!(Fault::from(stray.expect_err("a fence")).state(), "25006");
}
