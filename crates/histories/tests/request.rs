//! Appends and reads as a request to the node, and its answer as a part of a history.

use std::collections::BTreeMap;

use handfast_histories::{Key, Shape, Transaction};
use serde_json::{Value, json};

use crate::servers::Kind;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    None,
    Snapshot,
    Serializable,
}

#[derive(Clone, Copy, Debug)]
pub enum Op {
    Append(Key, u32),
    Read(Key),
    /// In a database with `FOR UPDATE`, which makes the read of a row keyed.
    LockedRead(Key),
}

/// A transaction. It reads no key twice.
#[derive(Clone, Debug)]
pub struct Request {
    pub level: Level,
    pub ops: Vec<Op>,
    /// Whether it has a branch for each key, and not one for each resource.
    pub is_split: bool,
}

impl Op {
    pub fn key(self) -> Key {
        let (Self::Append(key, _) | Self::Read(key) | Self::LockedRead(key)) = self;
        key
    }

    fn element(self) -> Option<u32> {
        if let Self::Append(_, element) = self { Some(element) } else { None }
    }
}

/// The name of a key at its resource. None is the beginning of another.
pub fn name(key: Key) -> String {
    format!("{}-{:?}-{:03}", key.resource, key.shape, key.number).to_lowercase()
}

impl Request {
    pub fn new(level: Level, ops: &[Op]) -> Self {
        Self { level, ops: ops.into(), is_split: false }
    }

    pub fn writes(&self) -> bool {
        self.ops.iter().any(|op| op.element().is_some())
    }

    pub fn body(&self, gid: &str) -> Value {
        let mut branches = BTreeMap::<String, Vec<Op>>::new();
        for &op in &self.ops {
            let Key { resource, .. } = op.key();
            // A branch at the event store has one read.
            let is_split = self.is_split || Kind::of(resource) == Kind::Events;
            let branch = if is_split { name(op.key()) } else { resource.into() };
            branches.entry(branch).or_default().push(op);
        }
        let branches: Vec<_> = branches.iter().map(|(name, ops)| branch(name, ops)).collect();
        let mut body = json!({ "gid": gid, "branches": branches, "timeout_ms": 30_000 });
        if self.level != Level::None {
            body["isolation"] = format!("{:?}", self.level).to_lowercase().into();
        }
        body
    }

    /// What it has done, if this is the answer. A later inquiry has no results, so no reads.
    pub fn done(&self, gid: &str, answer: &Value) -> Transaction {
        let appends = self.ops.iter().filter_map(|op| Some((op.key(), op.element()?))).collect();
        let mut reads = Vec::new();
        if let Some(results) = answer["results"].as_object() {
            let tables = results.values().flat_map(|tables| tables.as_array().unwrap());
            let rows: Vec<_> = tables.flat_map(named_values).collect();
            let keys = self.ops.iter().filter(|op| op.element().is_none()).map(|op| op.key());
            reads.extend(keys.map(|key| (key, elements(key, &rows))));
        }
        let (name, committed) = (gid.into(), answer["outcome"] == "committed");
        Transaction { name, committed, appends, reads, ..Transaction::default() }
    }
}

fn branch(branch: &str, ops: &[Op]) -> Value {
    let resource = ops[0].key().resource;
    let mut branch = json!({ "name": branch, "resource": resource });
    match Kind::of(resource) {
        Kind::Shard => branch["keys"] = ops.iter().copied().map(at_shard).collect(),
        Kind::Events => at_events(&mut branch, ops),
        kind => branch["sql"] = ops.iter().map(|op| statement(kind, *op)).collect(),
    }
    branch
}

/// Appends to a sum or a set are keyed. `concat` is a function, so those to a list are not.
fn statement(kind: Kind, op: Op) -> Value {
    let Key { shape, .. } = op.key();
    let (name, table) = (name(op.key()), format!("{shape:?}_of").to_lowercase());
    let (text, parameters) = match (op.element(), shape) {
        (Some(element), Shape::List) => {
            let cast = if kind == Kind::Postgres { "::text" } else { "" };
            let text = format!("UPDATE list_of SET content = concat(content, $1{cast})");
            (text + " WHERE name = $2", json!([format!(" {element}"), name]))
        }
        (Some(element), Shape::Sum) => (
            "UPDATE sum_of SET content = content + $1 WHERE name = $2".into(),
            json!([1_u64 << element, name]),
        ),
        (Some(element), Shape::Set) => {
            ("INSERT INTO set_of (content, name) VALUES ($1, $2)".into(), json!([element, name]))
        }
        (None, _) => {
            let lock = if matches!(op, Op::LockedRead(_)) { " FOR UPDATE" } else { "" };
            (format!("SELECT name, content FROM {table} WHERE name = $1{lock}"), json!([name]))
        }
    };
    let options = match op {
        Op::Append(..) => json!({ "rows": 1 }),
        Op::Read(_) => json!({ "returns": true }),
        Op::LockedRead(_) => json!({ "returns": true, "rows": 1 }),
    };
    let text = if kind == Kind::Mysql { text.replace("$1", "?").replace("$2", "?") } else { text };
    json!([text, parameters, options])
}

/// A shard has no lists.
fn at_shard(op: Op) -> Value {
    let name = name(op.key());
    match (op.element(), op.key().shape) {
        (Some(it), Shape::Set) => {
            json!({ "op": "put", "key": format!("{name}.{it}"), "value": it })
        }
        (None, Shape::Set) => json!({ "op": "scan", "prefix": format!("{name}.") }),
        (Some(element), _) => json!({ "op": "add", "key": name, "by": 1_u64 << element }),
        (None, _) => json!({ "op": "get", "key": name }),
    }
}

/// A list is a stream. A set is a tag, with a stream for each element.
fn at_events(branch: &mut Value, ops: &[Op]) {
    let (name, is_set) = (name(ops[0].key()), ops[0].key().shape == Shape::Set);
    let event = |element| {
        let stream = if is_set { format!("{name}.{element}") } else { name.clone() };
        json!({ "stream": stream, "type": "Appended", "tags": [name], "data": element })
    };
    let events: Vec<_> = ops.iter().filter_map(|op| op.element()).map(event).collect();
    if events.len() < ops.len() {
        branch["read"] = if is_set { json!({ "tags": [name] }) } else { json!({ "stream": name }) };
    }
    if !events.is_empty() {
        branch["events"] = events.into();
    }
}

/// Each row of a result as the name of its row, key or stream, and its value as text.
fn named_values(table: &Value) -> Vec<(String, String)> {
    let (name, value) = if table["columns"][1] == "stream" { (1, 4) } else { (0, 1) };
    let text = |value: &Value| match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        number => number.to_string(),
    };
    let rows = table["rows"].as_array().into_iter().flatten();
    rows.map(|row| (text(&row[name]), text(&row[value]))).collect()
}

fn elements(key: Key, rows: &[(String, String)]) -> Vec<u32> {
    let name = name(key);
    let values = rows.iter().filter(|(row, _)| row.starts_with(&name));
    let numbers = values.flat_map(|(_, value)| value.split_whitespace());
    let numbers = numbers.map(|number| number.parse::<u32>().unwrap());
    match key.shape {
        Shape::Sum => numbers.flat_map(|sum| (0..32).filter(move |n| sum >> n & 1 == 1)).collect(),
        Shape::List | Shape::Set => numbers.collect(),
    }
}
