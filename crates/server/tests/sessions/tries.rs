//! The tries of one key, `GID`, `GID:try2` and so on, as any client opens them.

use std::{fs, path::Path};

use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use super::application::{MYSQL, POSTGRES, Site};
use crate::{
    requests::{Answer, World},
    service::{Heard, Service},
    services::{AMPLE, ends, shows},
    steps::{over, step, well},
};

/// Keys of each kind, with the gid before the number of a later try.
fn keys() -> [(String, String); 2] {
    let long = "k".repeat(64);
    let hash: String = Sha256::digest(&long)[..12].iter().map(|it| format!("{it:02x}")).collect();
    [("k".into(), "k".into()), (long.clone(), format!("{}-{hash}", &long[..33]))]
}

async fn open(world: &World, gid: &str, branches: &[Json]) -> Answer {
    let body = json!({ "gid": gid, "open": true, "owner": "caller", "branches": branches });
    world.post("/v1/transactions", body).await
}

/// Repeats the request while an undo is pending, as the clients do.
async fn open_after_undos(world: &World, gid: &str) -> Answer {
    let repeated = async {
        loop {
            let answer = open(world, gid, &[]).await;
            if answer.code() != "undo_pending" {
                return answer;
            }
        }
    };
    tokio::time::timeout(AMPLE, repeated).await.expect("the undos end, or are stuck")
}

async fn tell(world: &World, gid: &str, verb: &str) {
    let told = world.post(&format!("/v1/transactions/{gid}:{verb}"), "").await;
    assert_eq!(told.status, 200, "{}", told.body);
}

/// Opens a try, does a step in it, and aborts it.
async fn abort_after_step(world: &World, gid: &str) {
    assert_eq!(open(world, gid, &[]).await.status, 202);
    let added = world.post(&format!("/v1/transactions/{gid}/branches"), step("pay")).await;
    assert_eq!(added.status, 200, "{}", added.body);
    tell(world, gid, "abort").await;
}

fn undo_gets(status: u16) -> impl Fn(&Heard) -> (u16, Json) {
    move |heard| if heard.verb == "undo" { (status, Json::Null) } else { well(heard) }
}

#[tokio::test]
async fn a_try_waits_for_the_undos_of_earlier_ones() {
    let (world, service) = over(well).await;
    for (key, base) in keys() {
        let tries = [key, format!("{base}:try2"), format!("{base}:try3")];
        for (earlier, next) in tries.iter().zip(&tries[1..]) {
            service.answer(undo_gets(503));
            abort_after_step(&world, earlier).await;
            let refused = open(&world, next, &[]).await;
            assert_eq!((refused.status.as_u16(), refused.code()), (503, "undo_pending"));
            assert_eq!(world.get(&format!("/v1/transactions/{next}")).await.status, 404);
            service.answer(well);
            ends(&world, earlier, "aborted").await;
            assert_eq!(open_after_undos(&world, next).await.status, 202);
        }
    }
}

#[tokio::test]
async fn no_try_follows_one_that_is_stuck_or_may_commit() {
    let (world, service) = over(undo_gets(400)).await;
    abort_after_step(&world, "stuck").await;
    shows(&world, "stuck", |shown| shown["stuck"] == true).await;
    let refused = open_after_undos(&world, "stuck:try2").await;
    assert_eq!((refused.status.as_u16(), refused.code()), (409, "undo_stuck"));
    assert!(refused.body["detail"].as_str().unwrap().contains("handfast tx show stuck"));
    service.answer(well);
    world.post("/v1/transactions/stuck:retry", "{}").await;
    ends(&world, "stuck", "aborted").await;
    assert_ne!(open(&world, "stuck:try2", &[]).await.code(), "undo_stuck");

    for (key, base) in keys() {
        assert_eq!(open(&world, &key, &[]).await.status, 202);
        assert_eq!(open(&world, &format!("{base}:try2"), &[]).await.code(), "earlier_try");
        tell(&world, &key, "commit").await;
        assert_eq!(open(&world, &format!("{base}:try3"), &[]).await.code(), "earlier_try");
    }
}

/// Several keys, so that on a spread cluster some have their tries at different shares.
#[tokio::test]
async fn a_repaired_try_is_not_stuck_for_the_next_one() {
    let (world, service) = over(well).await;
    for key in (0..8).map(|number| format!("k{number}")) {
        service.answer(undo_gets(400));
        abort_after_step(&world, &key).await;
        let (path, next) = (format!("/v1/transactions/{key}"), format!("{key}:try2"));
        assert_eq!(open_after_undos(&world, &next).await.code(), "undo_stuck");
        service.answer(well);
        assert!(world.post(&format!("{path}:retry"), "{}").await.status.is_success());
        // The undo may still be under way, or its end not yet stored.
        let opened = open_after_undos(&world, &next).await;
        assert_eq!(opened.status, 202, "{}", opened.body);
        assert_eq!(world.get(&path).await.body["state"], "aborted");
    }
}

#[tokio::test]
async fn no_try_follows_the_resolution_of_an_undo_that_is_under_way() {
    let (world, service) = over(undo_gets(0)).await;
    abort_after_step(&world, "k").await;
    service.hears(2).await;
    let undone = json!({ "branch": "pay", "outcome": "aborted", "reason": "by hand" });
    let resolve = || world.post("/v1/transactions/k:resolve", undone.clone());
    assert_eq!(resolve().await.code(), "call_under_way");
    assert_eq!(open(&world, "k:try2", &[]).await.code(), "undo_pending");
    service.answer(undo_gets(400));
    service.release();
    shows(&world, "k", |shown| shown["stuck"] == true).await;
    assert_eq!(resolve().await.status, 200);
    assert_eq!(open_after_undos(&world, "k:try2").await.status, 202);
}

/// A log that has only the third try is one that has forgotten the other two.
#[tokio::test]
async fn forgotten_tries_abort_again_and_call_nothing() {
    let (world, service) = over(well).await;
    for (key, base) in keys() {
        let last = format!("{base}:try3");
        assert_eq!(open(&world, &last, &[]).await.status, 202);
        tell(&world, &last, "commit").await;
        for (gid, branches) in [(key, vec![]), (format!("{base}:try2"), vec![step("pay")])] {
            assert_eq!(open(&world, &gid, &branches).await.code(), "other_content");
            ends(&world, &gid, "aborted").await;
        }
    }
    assert_eq!(open(&world, "first:try2", &[]).await.status, 202);
    assert_eq!(open(&world, "first", &[step("pay")]).await.code(), "other_content");
    assert_eq!(service.calls(), [""; 0]);
}

pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        match entry.path().is_dir() {
            true => copy(&entry.path(), &to.join(entry.file_name())),
            false => drop(fs::copy(entry.path(), to.join(entry.file_name())).unwrap()),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_loss_the_marks_of_all_tries_count() {
    for server in [POSTGRES, MYSQL] {
        let service = Service::start(undo_gets(503)).await;
        let more = [("resources.svc.url", &*service.url)];
        let Some(mut site) = Site::new(&[server], &more).await else { return };
        let backup = tempfile::tempdir().unwrap();
        abort_after_step(&site.world, "held").await;
        assert_eq!(open(&site.world, "open", &[]).await.status, 202);
        site.world = site.world.restart_after(|data| copy(data, backup.path())).await;
        service.answer(well);
        ends(&site.world, "held", "aborted").await;
        tell(&site.world, "open", "abort").await;
        site.commits("open:try2").await;
        let [short, long] = keys();
        for gid in ["held:try2".into(), "k:try12".into(), format!("{}:try2", long.1)] {
            site.commits(&gid).await;
        }

        let restore = |data: &Path| {
            fs::remove_dir_all(data).unwrap();
            copy(backup.path(), data);
            fs::write(data.join("accept-loss"), "").unwrap();
        };
        let world = site.world.restart_after(restore).await;
        for gid in [short.0, "k:try2".into(), long.0] {
            assert_eq!(open(&world, &gid, &[]).await.code(), "ran_before_loss", "{gid}");
        }
        // Another key has no mark there, so it waits for `bank`, which never responds.
        assert_eq!(open(&world, "k:try", &[]).await.code(), "not_ready");
        // Its undo would remove the charge of the second try.
        let refused = world.post("/v1/transactions/held:retry", "").await;
        assert_eq!(refused.code(), "wrong_state", "{}", refused.body);
        assert!(refused.body["detail"].as_str().unwrap().contains("`held:try2`"));
        // Both tries would then have committed.
        let seen = json!({ "branch": "pay", "outcome": "committed", "reason": "it was told so" });
        let refused = world.post("/v1/transactions/open:resolve?anyway=true", seen).await;
        assert_eq!(refused.code(), "wrong_state", "{}", refused.body);
        assert!(refused.body["detail"].as_str().unwrap().contains("`open:try2`"));
    }
}
