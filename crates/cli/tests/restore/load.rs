//! Backups under load, with kills during a backup and during a restore.

use std::{
    collections::BTreeSet,
    fs,
    io::{Read as _, Write as _},
    process::Stdio,
    sync::atomic::{AtomicU64, Ordering::SeqCst},
    thread,
};

use handfast_testkit::Process;
use serde_json::json;

use super::site::{Api, Site, order, transfer, until};

/// One round of a client; `None` if the node is dead. The highest token goes into the counter.
type Work = fn(&Api, u64, &AtomicU64) -> Option<()>;

const WORK: [Work; 5] = [
    |api, n, _| api.post("/v1/transactions", &transfer(&format!("t{n}"))).map(drop),
    |api, n, _| api.post("/v1/transactions", &order(&format!("o{n}"))).map(drop),
    |api, n, _| api.finish_key(&format!("k{n}")),
    |api, n, token| {
        token.fetch_max(api.acquire(&format!("l{n}"))?.1["token"].as_u64()?, SeqCst);
        Some(())
    },
    |api, n, _| {
        let event = json!({ "stream": format!("e{n}"), "type": "T" });
        api.post("/v1/events:append", &json!({ "events": [event] }))?;
        let taken = api.post("/v1/groups/g:take", &json!({}))?.1;
        let Some(events) = taken["events"].as_array() else { return Some(()) };
        let positions: Vec<_> = events.iter().map(|event| &event["event"]["position"]).collect();
        api.post("/v1/groups/g:done", &json!({ "lease": taken["lease"], "positions": positions }))
            .map(drop)
    },
];

#[test]
fn a_backup_under_load_restores_to_parts_that_agree() {
    let site = Site::new();
    // More than a pipe and a socket hold, so that a backup which is not read cannot end.
    for _ in 0..24 {
        let event = json!({ "stream": "big", "type": "T", "data": "x".repeat(500_000) });
        let appended = site.api.post("/v1/events:append", &json!({ "events": [event] })).unwrap();
        assert_eq!(appended.0, 200, "{}", appended.1);
    }
    assert_eq!(site.api.send("PUT", "/v1/groups/g", r#"{"from": "end"}"#).unwrap().0, 201);
    let (rounds, token) = (WORK.map(|_| AtomicU64::new(0)), AtomicU64::new(0));
    let least = || rounds.iter().map(|round| round.load(SeqCst)).min().unwrap();
    let go_on = || {
        let enough = least() + 10;
        until(|| least() >= enough);
    };
    let site = thread::scope(|scope| {
        // It is dropped by a panic, which ends the clients.
        let mut site = site;
        for (work, round) in WORK.iter().zip(&rounds) {
            let (api, token) = (site.api.clone(), &token);
            scope.spawn(move || while work(&api, round.fetch_add(1, SeqCst), token).is_some() {});
        }
        for file in ["first", "second"] {
            go_on();
            site.backup(file);
        }
        go_on();
        kill_during_a_backup(&mut site);
        site
    });
    site_agrees(site, rounds[0].load(SeqCst).max(rounds[1].load(SeqCst)), token.load(SeqCst));
}

fn kill_during_a_backup(site: &mut Site) {
    let mut command = site.command(&["backup", "-"]);
    let mut backup = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::null())).unwrap();
    let (mut out, mut bytes) = (backup.child.stdout.take().unwrap(), vec![0; 64]);
    out.read_exact(&mut bytes).unwrap();
    site.kill();
    out.read_to_end(&mut bytes).unwrap();
    fs::write(site.path("cut"), bytes).unwrap();
    assert!(!backup.child.wait().unwrap().success());
    assert_ne!(site.run(&["backup", "verify", "cut"]).0, 0);
}

fn kill_during_a_restore(site: &Site, file: &str, data: &str) {
    let mut command = site.command(&["restore", "-", "--data-dir", data]);
    let mut restore = Process::spawn(command.stdin(Stdio::piped()).stderr(Stdio::null())).unwrap();
    let bytes = fs::read(site.path(file)).unwrap();
    restore.child.stdin.as_mut().unwrap().write_all(&bytes[..bytes.len() / 2]).unwrap();
    until(|| site.path(data).join("events").exists());
    drop(restore);
    assert!(site.refusal(data).contains("a restore into it is not finished"));
}

fn site_agrees(mut site: Site, rounds: u64, token: u64) {
    kill_during_a_restore(&site, "second", "restored");
    site.restore("second", "restored");
    site.start("restored");
    let api = site.api.clone();
    let held = api.get("/v1/loss")["held"].take();
    let (mut committed, mut refused) = (0, 0);
    for n in 0..rounds {
        let gid = format!("t{n}");
        if api.get(&format!("/v1/transactions/{gid}"))["outcome"] == "committed" {
            committed += 1;
            let events = api.get(&format!("/v1/streams/{gid}"))["events"].take();
            assert_eq!(events.as_array().map(Vec::len), Some(1), "{gid}; held are {held}");
        }
        // Every client sends its order again.
        let mut again = order(&format!("o{n}"));
        again["wait"] = json!("none");
        refused += u32::from(api.begin(&again).1["code"] == "on_hold");
    }
    assert!(committed >= 10 && refused >= 5, "{committed} committed, {refused} refused");
    // Transfers that were undecided at the backup cannot be compared, and the command says so.
    let (code, out, _) = site.run(&["resource", "reconcile", "events", "--json"]);
    let compared: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!(compared["found"], json!([]), "{out}");
    assert_eq!(code, i32::from(compared.get("undecided").is_some()), "{out}");
    assert_eq!(api.acquire("l0").unwrap().1["code"], "on_hold");
    assert_eq!(api.begin_key("new").unwrap().1["code"], "on_hold");

    // The group's position is that of an event that is there, and it gets the next new one.
    let group = api.get("/v1/groups/g");
    let position = group["position"].as_u64().unwrap();
    let there = api.get(&format!("/v1/events?after={}&limit=1", position - 1));
    assert!(position > 24 && group["trouble"].is_null(), "{group}");
    assert_eq!(there["events"][0]["position"], position, "{group}");
    let event = json!({ "stream": "new", "type": "T" });
    api.post("/v1/events:append", &json!({ "events": [event] })).unwrap();
    let mut streams = BTreeSet::new();
    until(|| {
        let taken = api.post("/v1/groups/g:take", &json!({})).unwrap().1;
        let events = taken["events"].as_array().into_iter().flatten();
        streams.extend(events.map(|event| event["event"]["stream"].as_str().unwrap().to_owned()));
        streams.contains("new")
    });

    assert_eq!(site.run(&["loss", "resume", "--reason", "looked"]).0, 0);
    assert!(api.acquire("free").unwrap().1["token"].as_u64().unwrap() > token);
    let twice: Vec<_> = site.calls().into_iter().filter(|(_, count)| *count > 1).collect();
    assert_eq!(twice, []);
}
