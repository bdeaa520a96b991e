//! Branches that an application prepares in its own connection, on real servers.

pub mod application;
mod conflicts;
mod leases;
mod opening;
mod refusals;
mod strays;
pub mod tries;

use serde_json::json;

use self::application::{Application, MYSQL, POSTGRES, Site};
use crate::{
    protocols::Bank,
    service::Service,
    services::ends,
    steps::{state, step, tell, well},
};

#[tokio::test(flavor = "multi_thread")]
async fn sessions_commit_and_abort_with_every_other_kind_of_branch() {
    let (service, bank) = (Service::start(well).await, Bank::start("shard", &[], None).await);
    let more = [("resources.svc.url", &*service.url), ("resources.shard.url", &bank.url)];
    let Some(site) = Site::new(&[POSTGRES, MYSQL], &more).await else { return };
    for (gid, rows, ending) in [("wrong", 2, "aborted"), ("right", 1, "committed")] {
        site.open(gid).await;
        let mut sql = site.databases[0].add("sql", "d0", 2, 5);
        sql["sql"][0].as_array_mut().unwrap().push(json!({ "rows": rows }));
        sql["after"] = json!(["book", "seat"]);
        let seat = json!({ "name": "seat", "resource": "svc", "try": "POST /seat",
            "confirm": "PUT /seat", "cancel": "DELETE /seat" });
        let keys = json!({ "name": "keys", "resource": "shard",
            "keys": [{ "op": "add", "key": "k", "by": 1 }] });
        let events = json!({ "name": "log", "resource": "events",
            "events": [{ "stream": "s", "type": "paid", "data": {} }] });
        site.work(gid, 0).await.prepare().await;
        for branch in [step("book"), seat, sql, keys, events, tell()] {
            let added = site.add(gid, branch).await;
            assert_eq!(added.status, 200, "{}", added.body);
        }
        site.work(gid, 1).await.prepare().await;
        site.tell(gid, "commit").await;
        ends(&site.world, gid, ending).await;
    }
    assert_eq!(site.rows().await, [1, 1]);
    let table = &site.databases[0].table;
    assert_eq!(
        site.databases[0].run(&format!("SELECT n FROM {table} WHERE id = 2")).await,
        Some(5)
    );
    assert_eq!(bank.get("/v1/keys").await["keys"][0]["value"]["int"], 1);
    let calls = service.calls();
    let times = |call: &str| calls.iter().filter(|one| one.ends_with(call)).count();
    let ends = ["DELETE /book", "DELETE /seat", "PUT /seat", "POST /"];
    assert_eq!(ends.map(times), [1; 4], "{calls:?}");
    let shown = site.world.get("/v1/transactions/right").await.body;
    let [session, step] = [0, 1].map(|at| &shown["branches"][at]);
    assert_eq!((&session["kind"], &session["session"]), (&json!("prepare"), &json!(true)));
    assert_eq!(step.get("session"), None);
    assert_eq!(shown["timeline"][1]["detail"], "session at d0");
    for resource in ["d0", "d1"] {
        let path = format!("/v1/resources/{resource}:reconcile");
        let compared = site.world.post(&path, "{}").await.body;
        assert_eq!(compared["found"], json!([]));
        assert!(compared["asked"].as_u64() > compared["untold"].as_u64(), "{compared}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_is_not_prepared_aborts_all_and_cannot_prepare_later() {
    for [ready, late] in [[POSTGRES, MYSQL], [MYSQL, POSTGRES]] {
        let Some(site) = Site::new(&[ready, late], &[]).await else { return };
        site.open("t").await;
        site.work("t", 0).await.prepare().await;
        let session = site.session("t", "late", 1).await;
        let answer = site.tell("t", "commit").await;
        assert_eq!((answer.status.as_u16(), answer.code()), (409, "not_prepared"));
        assert_eq!(answer.body["branch"], "late");
        ends(&site.world, "t", "aborted").await;
        assert!(Application::begin(&site.databases[1], session).await.is_err());
        assert_eq!(site.rows().await, [0, 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abort_takes_the_rows_from_an_application_that_hangs() {
    let Some(site) = Site::new(&[POSTGRES, MYSQL], &[]).await else { return };
    site.open("hangs").await;
    let hanging = [site.work("hangs", 0).await, site.work("hangs", 1).await];
    let shown = site.world.get("/v1/transactions/hangs").await;
    assert_eq!((&shown.body["state"], &*state(&shown, "s0")), (&json!("held"), "working"));
    assert_eq!(site.tell("hangs", "abort").await.status, 200);
    ends(&site.world, "hangs", "aborted").await;
    site.commits("next").await;
    for application in hanging {
        assert!(application.try_prepare().await.is_err());
    }
    assert_eq!(site.rows().await, [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_the_sessions_of_an_open_transaction() {
    let Some(mut site) = Site::new(&[POSTGRES, MYSQL], &[]).await else { return };
    site.open("t").await;
    let id = site.session("t", "s0", 0).await.id;
    site.work("t", 0).await.prepare().await;
    let working = site.work("t", 1).await;
    site.world = site.world.restart().await;
    assert_eq!(site.session("t", "s0", 0).await.id, id);
    working.prepare().await;
    let answer = site.tell("t", "commit").await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    ends(&site.world, "t", "committed").await;
    assert_eq!(site.rows().await, [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_session_is_found_and_not_run_again() {
    for server in [POSTGRES, MYSQL] {
        let Some(site) = Site::new(&[server], &[]).await else { return };
        site.commits("lost").await;
        let shown = site.world.get("/v1/transactions/lost").await.body;
        let id = shown["branches"][0]["id"].as_str().unwrap();
        site.databases[0].run(&format!("DELETE FROM handfast_marker WHERE branch = '{id}'")).await;
        let compared = site.world.post("/v1/resources/d0:reconcile", "{}").await.body;
        assert_eq!(compared["found"][0]["gid"], "lost", "{compared}");
        let rerun = site.world.post("/v1/transactions/lost:rerun", json!({ "reason": "r" })).await;
        assert_eq!(rerun.code(), "wrong_state", "{}", rerun.body);
        assert!(rerun.body["detail"].as_str().unwrap().contains("application"), "{}", rerun.body);
        ends(&site.world, "lost", "mixed").await;
    }
}
