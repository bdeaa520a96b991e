//! Collects what is there when the load has ended.

use std::{collections::HashSet, thread};

use serde_json::{Value, json};
use xtask::{Result, process::Interrupt};

use super::{
    history::{Effect, End, Kind, Truth, Work},
    load::Load,
    wait_for,
    world::{KEYS, World},
};

/// The threads that ask for the end of each piece of work.
const ASKERS: usize = 4;

/// Waits until nothing is open, and reads everything.
pub fn gather(world: &World, load: &Load, works: &[Work], interrupt: &Interrupt) -> Result<Truth> {
    let mut truth = Truth::default();
    if let Err(left) = wait_for(interrupt, || check_finished(world, load)) {
        interrupt.check()?;
        truth.left.push(left.to_string());
    }
    truth.effects = world.service.effects();
    let effect =
        |gid: &str, place: &str| Effect { gid: gid.into(), place: place.into(), arrival: 0 };
    for (at, gids) in world.in_both("SELECT gid FROM entry")? {
        truth.effects.extend(gids.lines().map(|gid| effect(gid, at)));
    }
    truth.effects.extend(events(load)?.iter().map(|gid| effect(gid, "events")));
    for line in world.postgres.psql("SELECT key, gid FROM turn ORDER BY key, turn")?.lines() {
        let (key, gid) = line.split_once('\t').ok_or("a short row")?;
        truth.turns.push((key.parse()?, gid.into()));
    }
    let books = "SELECT id, balance, coalesce(total, 0) FROM account LEFT JOIN
        (SELECT account, sum(amount) AS total FROM entry GROUP BY account) AS sums ON account = id";
    for (at, rows) in world.in_both(books)? {
        for row in rows.lines() {
            let [id, balance, total] = row.split('\t').collect::<Vec<_>>()[..] else {
                return Err("a short row".into());
            };
            truth.accounts.push((format!("{at}/{id}"), balance.parse()?, total.parse()?));
        }
    }
    thread::scope(|scope| {
        let ask = |part| move || last_words(load, part, interrupt).map_err(|it| it.to_string());
        let parts = works.chunks(works.len() / ASKERS + 1);
        for asker in parts.map(|part| scope.spawn(ask(part))).collect::<Vec<_>>() {
            let part = asker.join().map_err(|_| "a thread has panicked")??;
            truth.ends.extend(part.ends);
            truth.responses.extend(part.responses);
            truth.left.extend(part.left);
        }
        Result::Ok(())
    })?;
    add_expired(load, &mut truth);
    Ok(truth)
}

/// Adds the ends of the transactions that the cluster has forgotten.
fn add_expired(load: &Load, truth: &mut Truth) {
    let mut expired = 0;
    for (gid, end) in load.ends.lock().drain() {
        match truth.ends.get(&gid) {
            None => expired += 1,
            Some(last) if *last != end => truth.left.push(format!("{gid} was {end:?} before")),
            Some(_) => {}
        }
        truth.ends.insert(gid, end);
    }
    if load.retention.is_some() {
        println!("{expired} transactions have expired");
        truth.left.extend((expired == 0).then(|| "no transaction has expired".into()));
    }
}

fn check_finished(world: &World, load: &Load) -> Result<()> {
    // First, because the subscription begins transactions.
    let effects = world.service.effects().into_iter();
    let fed: HashSet<_> = effects.filter(|it| it.place == "fed").map(|it| it.gid).collect();
    let published = world.postgres.psql("SELECT gid FROM entry WHERE gid LIKE 'Published-%'")?;
    let unfed = published.lines().find(|gid| !fed.contains(*gid));
    let open = get(load, "/v1/transactions?state=open")?;
    if open["transactions"] != json!([]) {
        return Err(format!("transactions stay open: {:.1000}", open.to_string()).into());
    }
    if let Some(gid) = unfed {
        return Err(format!("the subscription has not run for {gid}").into());
    }
    let prepared = world.postgres.psql("SELECT gid FROM pg_prepared_xacts")?;
    let prepared = prepared + &world.mariadb("XA RECOVER")?;
    if !prepared.is_empty() {
        return Err(format!("branches stay prepared: {prepared}").into());
    }
    for lock in (0..KEYS).flat_map(|key| [format!("held/{key}"), format!("plain/{key}")]) {
        let body = json!({ "owner": "last", "ttl_ms": 100, "wait_ms": 1_000 });
        let reply = load.ask(&format!("POST /v1/locks/{lock}:acquire"), &body)?;
        if reply.status != 200 {
            return Err(format!("the lock {lock} stays held: {}", reply.body).into());
        }
    }
    Ok(())
}

/// The gids in the events of the load.
fn events(load: &Load) -> Result<Vec<String>> {
    let (mut gids, mut after) = (Vec::new(), json!(0));
    loop {
        let page = get(load, &format!("/v1/events?types=Noted&after={after}"))?;
        for event in page["events"].as_array().ok_or("a page without events")? {
            gids.push(event["data"].as_str().ok_or("an event without a gid")?.into());
        }
        if page["next"] == after {
            return Ok(gids);
        }
        after = page["next"].clone();
    }
}

/// What the cluster says now of each transaction and idempotency key.
fn last_words(load: &Load, works: &[Work], interrupt: &Interrupt) -> Result<Truth> {
    let mut truth = Truth::default();
    for Work { kind, name, .. } in works {
        let (call, body) = match kind {
            Kind::Audit | Kind::Lock => continue,
            Kind::Key => (format!("POST /v1/keys/soak/{name}:begin"), json!({ "look": true })),
            _ => (format!("GET /v1/transactions/{name}"), Value::Null),
        };
        let found = wait_for(interrupt, || match load.ask(&call, &body)? {
            reply if reply.status < 500 => Ok(reply),
            reply => Err(format!("{call}: {}", reply.body).into()),
        })?;
        let (name, text) = (name.clone(), |value: &Value| value.as_str().unwrap_or("").to_owned());
        match found.body["state"].as_str() {
            _ if found.status == 404 || found.body["code"] == "key_running" => {}
            Some("done") => {
                drop(truth.responses.insert(name, text(&found.body["response"]["body"])))
            }
            _ => match End::of(&found.body) {
                Some(end) => drop(truth.ends.insert(name, end)),
                None => truth
                    .left
                    .push(format!("{name} has not ended: {:.300}", found.body.to_string())),
            },
        }
    }
    Ok(truth)
}

fn get(load: &Load, path: &str) -> Result<Value> {
    match load.ask(&format!("GET {path}"), &Value::Null)? {
        reply if reply.status == 200 => Ok(reply.body),
        reply => Err(format!("{path}: {} {}", reply.status, reply.body).into()),
    }
}
