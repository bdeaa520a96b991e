//! SIGTERM, in a process of its own, because its handlers stay for good.

use std::{env, process::Command};

use handfast_client::prelude::*;
use rustix::process::{Signal, getpid, kill_process};
use tokio::net::TcpListener;

use crate::{
    logs::Logs,
    script::{Script, Step},
};

const NAME: &str = "shutdown::sigterm_stops_a_server_and_workers_and_a_spawned_run_warns";
const IS_CHILD: &str = "HANDFAST_TEST_RECEIVES_SIGTERM";

#[tokio::test]
async fn sigterm_stops_a_server_and_workers_and_a_spawned_run_warns() {
    if env::var_os(IS_CHILD).is_none() {
        let mut child = Command::new(env::current_exe().unwrap());
        let ended = child.args(["--exact", NAME]).env(IS_CHILD, "1").output().unwrap();
        let said = String::from_utf8_lossy(&ended.stdout);
        return assert!(ended.status.success() && said.contains("1 passed"), "{said}");
    }
    let (logs, node) = (Logs::capture(), Script::new(vec![Step::Silence]).await);
    let worker = || node.client().worker().saga(&Saga::<()>::new("order", 1));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server =
        axum::serve(listener, axum::Router::new()).with_graceful_shutdown(shutdown_signal());
    let beside = tokio::spawn(worker().run_until(shutdown_signal()));
    let spawned = tokio::spawn(worker().run());
    let signal = async {
        node.hears(3).await;
        kill_process(getpid(), Signal::TERM).unwrap();
    };
    let (served, beside, spawned, direct, ()) =
        tokio::join!(server.into_future(), beside, spawned, worker().run(), signal);
    served.unwrap();
    for ended in [beside.unwrap(), spawned.unwrap(), direct] {
        ended.unwrap();
    }
    assert_eq!(logs.lines_with("`run` is in a spawned task").len(), 1);
}
