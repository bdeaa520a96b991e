//! Runs that wait in every way at the moment when their node is killed.

use serde_json::{Value, json};

use super::{Site, same};
use crate::kill::{Result, node::Way, store};

const HOUR_MS: i64 = 3_600_000;
/// Each run, and the branch that waits at the kill.
const WAITS: [(&str, &str); 7] = [
    ("kept", "first"),
    ("sleeps", "nap"),
    ("replies", "ship"),
    ("silent", "ship"),
    ("delayed", "goes"),
    ("late", "paid"),
    ("past", "signed"),
];

#[tokio::test(flavor = "multi_thread")]
async fn waits_outlive_a_restart() {
    outlive(&Way::Restart).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waits_outlive_a_take_over() {
    let Some(store) = store::start() else { return };
    outlive(&Way::TakeOver(store.url.clone())).await;
}

async fn outlive(way: &Way) {
    let mut site = Site::new(way, &[]).await;
    if let Err(why) = story(&mut site).await {
        panic!("{why}\n{}", site.said());
    }
}

async fn story(site: &mut Site) -> Result<()> {
    site.start(None).await?;
    for request in requests() {
        // A run of deliveries alone is committed at once.
        let status = if request["gid"] == "delayed" { 200 } else { 202 };
        site.post("transactions", &request, status).await?;
    }
    let early = json!({ "name": "second", "data": { "n": 1 } });
    site.tell("kept:signal", &early, "kept").await?;
    site.tell("delayed:cancel", &json!({ "branch": "stays" }), "taken").await?;
    let before = waits(site).await?;
    site.kill().await?;
    same("the waits", waits(site).await?, before.clone())?;

    site.tell("kept:signal", &json!({ "name": "second", "data": { "n": 2 } }), "repeated").await?;
    site.tell("kept:signal", &json!({ "name": "first" }), "taken").await?;
    site.tell("replies:reply", &json!({ "branch": "ship", "output": { "n": 3 } }), "taken").await?;
    site.tell("delayed:cancel", &json!({ "branch": "stays" }), "repeated").await?;
    site.post("transactions/past:abort", &json!({ "reason": "regret" }), 409).await?;
    for (gid, output) in [("kept", 1), ("replies", 3)] {
        site.comes_to(gid, "committed").await?;
        let told = site.service.calls(gid).pop().map(|call| call.body);
        same("the output that was passed on", told, Some(json!({ "n": output })))?;
    }
    same("the calls of a step that replied", site.service.paths("replies"), ["/later", "/tell"])?;
    time_passes(site, &before[1]).await
}

/// All times are an hour after their branch's turn.
async fn time_passes(site: &mut Site, hour: &Value) -> Result<()> {
    site.advance(hour, -HOUR_MS / 2).await?;
    for (gid, branch) in [WAITS[1], WAITS[3], WAITS[4], WAITS[5]] {
        site.waiting(gid, branch).await?;
    }
    same("a delivery before its time", site.service.calls("delayed"), [])?;
    site.advance(hour, HOUR_MS / 2).await?;
    site.comes_to("sleeps", "committed").await?;
    site.comes_to("delayed", "committed").await?;
    same("the deliveries", site.service.paths("delayed"), ["/goes"])?;
    site.tell_too_late("delayed:cancel", &json!({ "branch": "goes" })).await?;
    for (gid, code) in [("silent", "reply_timeout"), ("late", "wait_timeout")] {
        same(gid, &site.comes_to(gid, "aborted").await?["reason"]["code"], &json!(code))?;
    }
    same("the calls of a silent step", site.service.paths("silent"), ["/later", "/undo"])?;
    site.tell_too_late("silent:reply", &json!({ "branch": "ship" })).await?;
    site.tell_too_late("late:signal", &json!({ "name": "payment" })).await?;
    // Its deadline has passed.
    site.tell("past:signal", &json!({ "name": "signed" }), "taken").await?;
    site.comes_to("past", "committed").await?;
    same("the calls past the point of no return", site.service.paths("past"), ["/do", "/print"])
}

async fn waits(site: &mut Site) -> Result<Vec<Value>> {
    let mut waits = Vec::new();
    for (gid, branch) in WAITS {
        waits.push(site.waiting(gid, branch).await?);
    }
    Ok(waits)
}

fn requests() -> [Value; 7] {
    let run = |gid, branches| json!({ "gid": gid, "wait": "none", "branches": branches });
    let signal = |name| json!({ "name": name, "kind": "wait", "signal": name });
    let tell = |value| {
        let call = json!({ "call": "POST /tell", "body": { "n": value } });
        json!({ "name": "tell", "resource": "mailer", "kind": "deliver", "do": call })
    };
    let delayed = |name| {
        json!({
            "name": name, "resource": "mailer", "kind": "deliver", "do": format!("POST /{name}"),
            "delay_ms": HOUR_MS,
        })
    };
    let ship = json!({
        "name": "ship", "resource": "mailer", "kind": "step", "do": "POST /later",
        "undo": "POST /undo", "reply_within_ms": HOUR_MS,
    });
    let paid = json!({ "name": "paid", "kind": "wait", "signal": "payment", "within_ms": HOUR_MS });
    let past = json!({ "gid": "past", "wait": "none", "deadline_ms": HOUR_MS, "branches": [
        {
            "name": "first", "resource": "mailer", "kind": "step", "do": "POST /do",
            "undo": "POST /undo",
        },
        {
            "name": "point", "resource": "mailer", "kind": "step", "do": "POST /print",
            "no_return": true,
        },
        signal("signed"),
    ] });
    [
        run("kept", json!([signal("first"), signal("second"), tell("{{second.n}}")])),
        run("sleeps", json!([{ "name": "nap", "kind": "wait", "delay_ms": HOUR_MS }])),
        run("replies", json!([ship, tell("{{ship.n}}")])),
        run("silent", json!([ship])),
        run("delayed", json!([delayed("stays"), delayed("goes")])),
        run("late", json!([paid])),
        past,
    ]
}
