//! The transaction of each kind of work.

use serde_json::{Value, json};

use crate::soak::{
    history::{Kind, Work},
    random::Random,
    world::{ACCOUNTS, VAULTS},
};

/// Several take-overs long, so that a slow machine causes no abort.
pub const WAIT_MS: u64 = 15_000;

/// The request that begins its transaction.
pub fn transaction(work: &Work, random: &mut Random) -> Value {
    let Work { kind, name: gid, key, .. } = work;
    let mut body = json!({ "gid": gid, "timeout_ms": WAIT_MS });
    let mut step = |place, call| step(gid, place, call, random.below(100));
    body["branches"] = match kind {
        Kind::Saga | Kind::Locked => json!([step("one", "do"), step("two", "do")]),
        Kind::Undone => json!([step("one", "do"), step("two", "refuse")]),
        Kind::Signalled => {
            let wait =
                json!({ "name": "go", "kind": "wait", "signal": "go", "within_ms": WAIT_MS });
            json!([step("one", "do"), wait, step("two", "do")])
        }
        Kind::Transfer | Kind::Serializable => transfer(work, random),
        Kind::Ordered => ordered(work, random),
        Kind::Append => {
            let event = json!({ "stream": format!("soak-{key}"), "type": "Noted", "data": gid });
            json!([noted(gid, []), { "name": "note", "resource": "events", "events": [event] }])
        }
        Kind::Published => {
            let message = json!({ "type": "Ordered", "to": "orders", "data": { "gid": gid } });
            let tell =
                json!({ "name": "tell", "resource": "bus", "kind": "deliver", "message": message });
            json!([noted(gid, []), tell])
        }
        Kind::Audit => json!(["postgres", "mariadb"].map(|at| branch(at, vec![sum(0)]))),
        Kind::Lock | Kind::Key => Value::Null,
    };
    match kind {
        Kind::Serializable => body["isolation"] = json!("serializable"),
        Kind::Audit => body["isolation"] = json!("snapshot"),
        Kind::Locked => {
            body["locks"] = json!([format!("held/{key}")]);
            body["lock_wait_ms"] = json!(WAIT_MS);
        }
        _ => {}
    }
    body
}

/// A step at the service.
pub fn step(gid: &str, place: &str, call: &str, takes_ms: u64) -> Value {
    json!({
        "name": place, "resource": "service", "kind": "step",
        "do": format!("POST /{call}/{gid}/{place}/{takes_ms}"),
        "undo": format!("POST /undo/{gid}/{place}/0"),
    })
}

/// A serializable transfer also reads the sums of the vaults, which are right only if no other
/// comes between its two reads.
fn transfer(work: &Work, random: &mut Random) -> Value {
    let amount = 1 + random.below(100) as i64;
    let is_plain = work.kind == Kind::Transfer;
    json!([("postgres", -amount), ("mariadb", amount)].map(|(at, amount)| {
        let id = if is_plain { random.below(ACCOUNTS) } else { ACCOUNTS + random.below(VAULTS) };
        let marks = if at == "postgres" { ["$1", "$2"] } else { ["?", "?"] };
        let update =
            format!("UPDATE account SET balance = balance + {} WHERE id = {}", marks[0], marks[1]);
        let mut sql = Vec::from_iter((!is_plain).then(|| sum(ACCOUNTS)));
        sql.extend([
            json!([update, [amount, id], { "rows": 1 }]),
            entry(at, &work.name, id, amount),
        ]);
        branch(at, sql)
    }))
}

/// The counter's row stays locked until the commit, so its numbers are the order of decisions.
/// Some deliveries are slow, so that others queue behind them.
fn ordered(Work { name: gid, key, .. }: &Work, random: &mut Random) -> Value {
    let count = json!(["UPDATE counter SET turn = turn + 1 WHERE id = $1", [key]]);
    let note =
        json!(["INSERT INTO turn SELECT $1, id, turn FROM counter WHERE id = $2", [gid, key]]);
    let takes_ms = if random.one_in(3) { 1_500 } else { 0 };
    let tell = json!({
        "name": "tell", "resource": "service", "kind": "deliver", "order_key": format!("key-{key}"),
        "do": format!("POST /do/{gid}/delivered/{takes_ms}"),
    });
    json!([noted(gid, [count, note]), tell])
}

/// A branch at PostgreSQL that leaves an entry without money.
fn noted(gid: &str, sql: impl IntoIterator<Item = Value>) -> Value {
    branch("postgres", sql.into_iter().chain([entry("postgres", gid, 0, 0)]).collect())
}

fn entry(at: &str, gid: &str, account: u64, amount: i64) -> Value {
    let marks = if at == "postgres" { "$1, $2, $3" } else { "?, ?, ?" };
    json!([format!("INSERT INTO entry VALUES ({marks})"), [gid, account, amount]])
}

/// As text, which both databases return alike.
fn sum(first_account: u64) -> Value {
    let sql = format!("SELECT concat(sum(balance), '') FROM account WHERE id >= {first_account}");
    json!([sql, [], { "returns": true }])
}

fn branch(at: &str, sql: Vec<Value>) -> Value {
    json!({ "name": at, "resource": at, "sql": sql })
}
