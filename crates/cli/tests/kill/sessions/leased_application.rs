//! The same transfer under a leased name, as docs/internals/session-protocol.md describes it.

use serde_json::{Value, json};

use super::{Bank, Connection, Result, post, statements, stop};

/// A connection in which a session has begun, and the template of its statements, filled in.
struct Session {
    name: String,
    connection: Connection,
    statements: Value,
}

impl Session {
    async fn send(&mut self, part: &str) -> Result<()> {
        let of = if part == "decide" { &self.statements } else { &self.statements["session"] };
        let texts = statements(of, part)?;
        self.connection.send(&format!("{part} {}", self.name), &texts).await
    }
}

/// Returns what tells the outcome. `decider` is `node`, or the resource that joins first.
pub async fn run(node: &str, deadline_ms: u64, decider: &str, mut banks: [Bank<'_>; 2]) -> Value {
    banks.sort_by_key(|(name, ..)| *name != decider);
    let wanted = json!({ "resources": ["credit", "debit"], "deadline_ms": deadline_ms });
    let mut lease = Value::Null;
    while lease["sessions"].as_object().is_none_or(|all| all.len() < 2) {
        lease = post(node, "session-leases", &wanted);
    }
    let gid = format!("{}1000", lease["gid_prefix"].as_str().unwrap());
    println!("gid: {gid}");
    let named = |(name, ..): &Bank| json!({ "name": name, "resource": name, "kind": "session" });
    let mut leased = json!({ "secret": lease["secret"], "deadline": deadline_ms,
        "sessions": banks.iter().map(named).collect::<Vec<_>>() });
    let tell = |verb: &str, body: Value| {
        stop(verb);
        post(node, &format!("transactions/{gid}:{verb}"), &body)
    };
    let Ok([mut first, mut second]) = prepare(&lease, banks, decider == "node").await else {
        return tell("abort", json!({ "leased": leased }));
    };
    if decider == "node" {
        let told = tell("commit", json!({ "leased": leased, "own_commits": ["credit", "debit"] }));
        if told["outcome"] == "committed" {
            // The node commits what fails here.
            drop((first.send("commit").await, second.send("commit").await));
        }
        return told;
    }
    if first.send("decide").await.is_ok() && second.send("commit").await.is_ok() {
        return json!({ "outcome": "committed" });
    }
    drop((first, second));
    leased["is_decide_sent"] = true.into();
    tell("commit", json!({ "leased": leased, "ack": "applied" }))
}

/// Works at both databases, and prepares at the second, or at both.
async fn prepare(lease: &Value, banks: [Bank<'_>; 2], at_both: bool) -> Result<[Session; 2]> {
    let letter = |at: usize| lease["sessions"][banks[at].0]["letter"].as_str().unwrap().to_owned();
    let mut sessions = Vec::new();
    for (index, (name, url, work)) in banks.iter().enumerate() {
        let text = lease["sessions"][*name].to_string().replace("{{number}}", "1000");
        let text = text.replace("{{deadline}}", &lease["deadline_ms"].to_string());
        let text = text.replace("{{first}}", &letter(0)).replace("{{second}}", &letter(1));
        let statements = serde_json::from_str(&text.replace("{{index}}", &index.to_string()))?;
        let connection = Connection::to(url).await?;
        let mut session = Session { name: (*name).into(), connection, statements };
        session.send("begin").await?;
        session.connection.send(&format!("work {name}"), work).await?;
        sessions.push(session);
    }
    for session in &mut sessions[usize::from(!at_both)..] {
        session.send("prepare").await?;
    }
    Ok(sessions.try_into().map_err(|_| "two sessions")?)
}
