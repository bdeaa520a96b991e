//! Converts the SQL statements, key operations and events of a branch from the API's types into the
//! core's. It enforces their limits on the way, so that a request that is too large or malformed is
//! refused before any participant gets it. The checks in `checks.rs` call it for each branch at a
//! database, a shard or the event store.

use std::io;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use handfast_core::{
    limits::{KEY_BYTES_MAX, KEYS_JSON_BYTES_MAX, SCAN_ROWS_MAX, VALUE_BYTES_MAX},
    work::{Isolation, KeyOp, Param, Scan, Sql, Statement, Value, Work},
};
use handfast_node_base::{
    config::Limits,
    problem::{Problem, codes},
};
use handfast_node_features::events;
use handfast_wire as wire;
use serde_json::Value as Json;

/// Converts statements for a database.
///
/// # Errors
/// The first error in them.
pub fn statements(
    statements: Vec<wire::Statement>,
    isolation: Option<wire::Isolation>,
    (statement_timeout_ms, lock_timeout_ms): (Option<u64>, Option<u64>),
    limits: &Limits,
) -> Result<Sql, Problem> {
    check_count(statements.len(), limits)?;
    let statements = statements
        .into_iter()
        .enumerate()
        .map(|(index, statement)| self::statement(index, statement, limits))
        .collect::<Result<_, _>>()?;
    let isolation = isolation.map(|level| match level {
        wire::Isolation::ReadCommitted => Isolation::ReadCommitted,
        wire::Isolation::RepeatableRead => Isolation::RepeatableRead,
        wire::Isolation::Serializable => Isolation::Serializable,
    });
    Ok(Sql { statements, isolation, statement_timeout_ms, lock_timeout_ms })
}

/// Converts operations on keys of a shard.
///
/// # Errors
/// The first error in them.
pub fn keys(ops: Vec<wire::ShardOp>, limits: &Limits) -> Result<Work, Problem> {
    check_count(ops.len(), limits)?;
    let convert = |op| match op {
        wire::ShardOp::Key(op) => key_op(op),
        wire::ShardOp::Scan(op) => scan(op),
    };
    let ops: Vec<KeyOp> = ops.into_iter().map(convert).collect::<Result<_, _>>()?;
    let mut length = ByteCounter(0);
    serde_json::to_writer(&mut length, &ops).expect("operations are made of what JSON can say");
    let ByteCounter(bytes) = length;
    if bytes > KEYS_JSON_BYTES_MAX {
        let detail = format!(
            "its operations take {bytes} bytes as a shard gets them; {KEYS_JSON_BYTES_MAX} are \
             allowed"
        );
        return Err(Problem::new(&codes::TOO_MUCH_DATA, detail));
    }
    Ok(Work::Keys(ops))
}

/// Converts events for the event store.
///
/// # Errors
/// The first limit of the store that they break.
pub fn events(branch: &wire::Branch) -> Result<Work, Problem> {
    let wire::Branch { events, expect, checks, fence, read, .. } = branch.clone();
    let mut events = events.unwrap_or_default();
    handfast_node_base::template::unescape_events(&mut events);
    if events.is_empty() && checks.is_empty() && expect.is_none() && read.is_none() {
        return Err(Problem::new(&codes::NO_STATEMENTS, "its list of events is empty"));
    }
    let holds_streams = false;
    events::checked(events::BranchWork { events, expect, checks, fence, read, holds_streams })
}

/// Measures JSON without keeping it.
struct ByteCounter(usize);

impl io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn check_count(count: usize, limits: &Limits) -> Result<(), Problem> {
    let max = limits.statements_max;
    match count {
        0 => Err(Problem::new(&codes::NO_STATEMENTS, "its list of work is empty")),
        _ if count > max => Err(Problem::new(
            &codes::TOO_MANY_STATEMENTS,
            format!("the branch has {count}; the limit is {max}"),
        )
        .up_to("limits.statements_max", max)),
        _ => Ok(()),
    }
}

fn statement(
    index: usize,
    wire::Statement(text, params, options): wire::Statement,
    limits: &Limits,
) -> Result<Statement, Problem> {
    // Messages count from 1.
    let which = index + 1;
    let bad = |problem: String| {
        Err(Problem::new(&codes::BAD_TEXT, format!("the text of statement {which} {problem}")))
    };
    if text.trim().is_empty() {
        return bad("is empty".into());
    }
    if text.len() > limits.text_bytes_max {
        return bad(format!("is longer than {} bytes", limits.text_bytes_max));
    }
    if text.contains('\0') {
        return bad("holds a NUL".into());
    }
    if params.len() > limits.params_max {
        let (count, max) = (params.len(), limits.params_max);
        let detail = format!("statement {which} has {count} parameters; the limit is {max}");
        let problem = Problem::new(&codes::TOO_MANY_PARAMS, detail);
        return Err(problem.up_to("limits.params_max", max));
    }
    let params = params
        .into_iter()
        .enumerate()
        .map(|(place, value)| {
            param(value, 0).map_err(|problem| {
                let place = place + 1;
                let detail = format!("parameter {place} of statement {which} {problem}");
                Problem::new(&codes::BAD_PARAMETER, detail)
            })
        })
        .collect::<Result<_, _>>()?;
    Ok(Statement { text, params, rows: options.rows, returns: options.returns })
}

/// `depth` is the number of lists around the value.
fn param(value: Json, depth: usize) -> Result<Param, &'static str> {
    /// PostgreSQL's arrays have no more dimensions.
    const DEPTH_MAX: usize = 6;
    match value {
        Json::Null => Ok(Param::Null),
        Json::Bool(truth) => Ok(Param::Bool(truth)),
        Json::String(text) => Ok(Param::Text(text)),
        Json::Number(number) => match (number.as_i64(), number.is_u64(), number.as_f64()) {
            (Some(whole), ..) => Ok(Param::Int(whole)),
            (None, false, Some(real)) => Ok(Param::Real(real.into())),
            _ => Err("is outside the range of a signed 64-bit integer; send it as a string"),
        },
        Json::Object(object) if object.len() == 1 && object.contains_key("output") => {
            if depth > 0 {
                return Err("has an output in a list; an output must be a whole parameter");
            }
            let name =
                object["output"].as_str().ok_or("has an output name that is not a string")?;
            Ok(Param::Output(name.into()))
        }
        Json::Object(object) if object.len() == 1 && object.contains_key("text") => {
            let text = object["text"].as_str().ok_or("has a `text` that is not a string")?;
            Ok(Param::Text(text.into()))
        }
        value @ Json::Object(_) => bytes(&value).map(Param::Bytes),
        Json::Array(_) if depth == DEPTH_MAX => Err("has lists that are nested more than 6 deep"),
        Json::Array(items) => {
            let items = items.into_iter().map(|item| param(item, depth + 1));
            items.collect::<Result<_, _>>().map(Param::List)
        }
    }
}

/// Reads `{"bytes": "<base64>"}`.
fn bytes(value: &Json) -> Result<Vec<u8>, &'static str> {
    let object = value.as_object().filter(|object| object.len() == 1);
    let text = object.and_then(|object| object.get("bytes")?.as_str());
    let text = text.ok_or("is an object other than {\"bytes\": …} or {\"output\": …}")?;
    BASE64.decode(text).map_err(|_| "holds bytes that are not base64")
}

fn key_op(op: wire::KeyOp) -> Result<KeyOp, Problem> {
    Ok(match op {
        wire::KeyOp::Get { key } => KeyOp::Get { key: checked_key(key)? },
        wire::KeyOp::Delete { key } => KeyOp::Delete { key: checked_key(key)? },
        wire::KeyOp::Add { key, by, min, max } => {
            KeyOp::Add { key: checked_key(key)?, by, min, max }
        }
        wire::KeyOp::Put { key, value } => {
            let value = self::value(&key, value)?
                .ok_or_else(|| bad_key(&key, "cannot be put to null; use `delete`"))?;
            KeyOp::Put { key: checked_key(key)?, value }
        }
        wire::KeyOp::Expect { key, value } => {
            let value = self::value(&key, value)?;
            KeyOp::Expect { key: checked_key(key)?, value }
        }
    })
}

fn scan(scan: wire::Scan) -> Result<KeyOp, Problem> {
    let wire::Scan { prefix, above, below, after, limit, rows } = scan;
    for (field, key) in [("prefix", Some(&prefix)), ("after", after.as_ref())] {
        if let Some(key) = key.filter(|key| key.len() > KEY_BYTES_MAX) {
            return Err(bad_key(key, &format!("in `{field}` of a scan is too long")));
        }
    }
    let max = SCAN_ROWS_MAX as u64;
    let most = limit.unwrap_or(max);
    let (detail, cure) = match rows {
        _ if !(1..=max).contains(&most) => (
            format!("`limit` of a scan is {most}; the range is 1 to {max}"),
            "Read pages: pass the last key of one as `after` of the next.",
        ),
        Some(rows) if rows > most => (
            format!("`rows` of a scan is {rows}, but it returns at most {most} keys"),
            "Lower `rows`, or raise `limit`.",
        ),
        _ => return Ok(KeyOp::Scan(Box::new(Scan { prefix, above, below, after, limit, rows }))),
    };
    Err(Problem::new(&codes::WRONG_SHAPE, detail).cure(cure))
}

fn checked_key(key: String) -> Result<String, Problem> {
    match key.len() {
        0 => Err(bad_key(&key, "is empty")),
        length if length > KEY_BYTES_MAX => Err(bad_key(&key, "is too long")),
        _ => Ok(key),
    }
}

fn value(key: &str, value: Json) -> Result<Option<Value>, Problem> {
    let bytes = match value {
        Json::Null => return Ok(None),
        Json::Number(number) => {
            let whole = number.as_i64().map(Value::Int).map(Some);
            return whole.ok_or_else(|| bad_key(key, "has a value that is not a 64-bit integer"));
        }
        Json::String(text) => text.into_bytes(),
        Json::Object(_) => {
            bytes(&value).map_err(|problem| bad_key(key, &format!("has a value that {problem}")))?
        }
        Json::Bool(_) | Json::Array(_) => {
            return Err(bad_key(key, "has a value that is neither an integer nor a string"));
        }
    };
    if bytes.len() > VALUE_BYTES_MAX {
        return Err(bad_key(key, "has a value that is too long"));
    }
    Ok(Some(Value::Bytes(bytes)))
}

fn bad_key(key: &str, problem: &str) -> Problem {
    let shown: String = key.chars().take(64).collect();
    Problem::new(&codes::BAD_KEY, format!("the key {shown:?} {problem}"))
}
