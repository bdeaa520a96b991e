//! Generates definitions: valid branches, with changes on both sides of each limit and rule.

use serde_json::{Value, json};

use crate::random::Random;

/// A valid branch of each shape. `saga_lint.rs` has the settings of their resources.
const BRANCHES: [&str; 12] = [
    "{resource: shop, kind: step, do: {call: POST /a}, undo: {call: DELETE /a}}",
    "{resource: shop, try: {call: POST /a}, confirm: PUT /a, cancel: DELETE /a}",
    "{resource: shop, kind: deliver, message: {type: t, data: '{{input.id}}'}}",
    "{resource: workers, kind: step, do: RUN /s/1/a, undo: RUN /s/1/b}",
    "{resource: bank, sql: [[SELECT 1]]}",
    "{resource: bank, kind: step, do: {sql: [[SELECT 1, ['{{input.id}}']]]}}",
    "{resource: stock, keys: [{op: get, key: k}]}",
    "{resource: events, events: [{stream: s, type: t}]}",
    "{resource: bus, kind: deliver, message: {type: t, to: orders}}",
    "{resource: bus, kind: step, do: {message: {type: t, to: orders}}}",
    "{resource: events, kind: deliver, message: {type: t, to: orders}}",
    "{kind: wait, delay: 1h}",
];

/// Changes of a branch, each with the indexes in [`BRANCHES`] for which it is most telling.
const BRANCH_CHANGES: [(&[usize], &[&str]); 10] = [
    (
        &[0, 3],
        &[
            "{retry: {attempts: 0}}",
            "{retry: {attempts: 1000, within: 1d, first: 1d, cap: 1d, call: 1m}}",
            "{retry: {attempts: 1001}}",
            "{retry: {within: 2d}}",
            "{retry: {first: 1h, cap: 1s}}",
            "{retry: {first: 0s}}",
            "{retry: {cap: 25h}}",
            "{retry: {call: 61s}}",
            "{undo_retry: {call: 25h}}",
            "{absent_is_undone: true}",
            "{reply_within: 366d}",
            "{poll: {call: GET /p, every: 1d, within: 1d, responses: {done: [200]}}}",
            "{poll: {call: GET /p, every: 2d, responses: {done: [200]}}}",
            "{poll: {call: GET /p, within: 0s, responses: {done: [200]}}}",
            "{responses: {refused: [402]}}",
            "{undo: DELETE /a}",
        ],
    ),
    (
        &[0],
        &[
            "{do: {call: POST /../a}}",
            "{do: {call: POST /a b}}",
            "{do: {call: RUN /a}}",
            "{do: {headers: {authorization: a}}}",
            "{do: {headers: {a b: c}}}",
            "{do: {headers: {tenant: '{{input.id}}'}, body: {text: BYTES_70000}}}",
            "{do: {body: {text: BYTES_300000}}}",
            "{do: {body: {n: '{{ 1 / 0 }}'}}}",
            "{do: {body: {n: '{{ 1 / input.count }}'}}}",
            "{do: {call: 'POST /{{input.absent}}'}}",
            "{do: {call: 'POST /{{input.absent}}'}, if: input.count > 1}",
            "{do: {body: '{{input.absent?}}'}}",
            "{if: 1 / 0 > 1}",
            "{require: 1 / input.count > 0}",
            "{for_each: '[1, 2]'}",
            "{for_each: '[1, 2][0]'}",
            "{for_each: input.lines}",
        ],
    ),
    (
        &[1, 4, 6, 7],
        &[
            "{retry: {attempts: 3}}",
            "{order_key: k}",
            "{isolation: serializable}",
            "{fence: {lock: l, token: 1}}",
            "{statement_timeout: 1d}",
        ],
    ),
    (&[4, 5], &["{statement_timeout: 25h}", "{lock_timeout: 0s}", "{lock_timeout: 1h}"]),
    (
        &[4],
        &[
            "{sql: []}",
            "{sql: [[' ']]}",
            "{sql: [[BYTES_70000]]}",
            "{sql: STATEMENTS_300}",
            "{sql: [[SELECT 1, NAMES_1100]]}",
            "{sql: [[SELECT 1, [{a: 1}]]]}",
            "{sql: [[SELECT 1, [{bytes: '?'}]]]}",
            "{sql: [[SELECT 1, ['{{ 1 / 0 }}']]]}",
        ],
    ),
    (
        &[6],
        &[
            "{keys: []}",
            "{keys: [{op: get, key: ''}]}",
            "{keys: [{op: get, key: BYTES_256}]}",
            "{keys: [{op: get, key: BYTES_257}]}",
            "{keys: [{op: put, key: k, value: true}]}",
            "{keys: [{op: scan, prefix: k, limit: 0}]}",
        ],
    ),
    (
        &[7],
        &[
            "{events: []}",
            "{events: [{stream: '', type: t}]}",
            "{events: [{stream: '{{input.id?}}', type: t}]}",
            "{events: [{stream: s, type: t, personal: {p: {name: n}}}]}",
            "{events: [{stream: s, type: t, id: BYTES_70000}]}",
            "{read: {stream: s, limit: 0}}",
        ],
    ),
    (
        &[2, 8, 10],
        &[
            "{message: {type: ''}}",
            "{message: {subject: BYTES_257}}",
            "{message: {key: k}}",
            "{message: {format: binary}}",
            "{order_key: ''}",
            "{order_key: '{{input.id?}}'}",
            "{undo_retry: {attempts: 1}}",
            "{until: '2020-01-01T00:00:00Z'}",
            "{until: '2020-01-01T00:00:00Z', if: input.count > 1}",
        ],
    ),
    (&[9], &["{do: {message: {to: ''}}}", "{absent_is_undone: true}", "{retry: {within: 2d}}"]),
    (&[11], &["{delay: 0s}", "{delay: 366d}", "{delay: 367d}"]),
];

const SAGA_CHANGES: [&str; 17] = [
    "{timeout: 1d, lock_wait: 1d, deadline: 366d}",
    "{timeout: 25h}",
    "{timeout: 0s}",
    "{lock_wait: 25h}",
    "{deadline: 367d}",
    "{deadline: '{{input.time}}'}",
    "{locks: NAMES_16}",
    "{locks: NAMES_17}",
    "{locks: ['a b']}",
    "{locks: ['a//{{input.id}}']}",
    "{locks: ['{{input.id}}/{{gid}}']}",
    "{locks: [BYTES_257]}",
    "{input: {type: array}}",
    "{input: {properties: {city: {}}}}",
    "{defaults: {retry: {within: 2d}}}",
    "{defaults: {retry: {first: 1h}, undo_retry: {attempts: 0}}}",
    "{isolation: serializable}",
];

/// An input that the schema and all valid branches take.
pub fn input() -> Value {
    json!({ "id": "a", "count": 1, "lines": [1], "time": "1h" })
}

/// Each valid branch alone.
pub fn valid() -> Vec<Value> {
    BRANCHES.map(|branch| saga_of(vec![parsed(branch)])).into()
}

/// Each change alone.
pub fn with_one_change() -> Vec<Value> {
    let mut all = Vec::new();
    for (shapes, changes) in BRANCH_CHANGES {
        for shape in shapes {
            let branches = changes.iter().map(|change| changed(parsed(BRANCHES[*shape]), change));
            all.extend(branches.map(|branch| saga_of(vec![branch])));
        }
    }
    all.extend(SAGA_CHANGES.map(|change| changed(saga_of(vec![parsed(BRANCHES[0])]), change)));
    all
}

/// Several branches, some with changes that are meant for other shapes.
pub fn mixed(seed: u64) -> Value {
    let mut random = Random(seed);
    let mut branches = Vec::new();
    for _ in 0..=random.below(3) {
        let mut branch = parsed(random.pick(&BRANCHES));
        while random.one_in(3) {
            let (_, changes) = random.pick(&BRANCH_CHANGES);
            branch = changed(branch, random.pick(changes));
        }
        branches.push(branch);
    }
    let saga = saga_of(branches);
    if random.one_in(3) { changed(saga, random.pick(&SAGA_CHANGES)) } else { saga }
}

fn saga_of(mut branches: Vec<Value>) -> Value {
    for (at, branch) in branches.iter_mut().enumerate() {
        branch["name"] = format!("b{at}").into();
        // Lint passes these at `events`, since a node may have a broker of that name.
        let needs_broker = ["key", "format"].iter().any(|it| branch["message"].get(it).is_some());
        if needs_broker && branch["resource"] == "events" {
            branch["resource"] = "bus".into();
        }
    }
    let fields = json!({ "id": {}, "count": {}, "lines": {}, "time": {} });
    let schema = json!({ "properties": fields, "additionalProperties": false });
    json!({ "version": 1, "input": schema, "branches": branches })
}

fn changed(mut value: Value, change: &str) -> Value {
    merge(&mut value, parsed(change));
    value
}

fn merge(value: &mut Value, change: Value) {
    match (value, change) {
        (Value::Object(fields), Value::Object(changes)) => {
            for (name, change) in changes {
                merge(fields.entry(name).or_insert(Value::Null), change);
            }
        }
        (value, change) => *value = change,
    }
}

fn parsed(yaml: &str) -> Value {
    let mut value = handfast_saga::parse_as(yaml, handfast_saga::Format::Yaml).expect(yaml);
    expand(&mut value);
    value
}

/// Replaces a word such as `BYTES_257` with a value of that size.
fn expand(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(expand),
        Value::Array(items) => items.iter_mut().for_each(expand),
        Value::String(text) => {
            let Some((word, count)) = text.split_once('_') else { return };
            let Ok(count) = count.parse() else { return };
            *value = match word {
                "BYTES" => "x".repeat(count).into(),
                "NAMES" => (0..count).map(|at| format!("n{at}")).collect(),
                "STATEMENTS" => vec![json!(["SELECT 1"]); count].into(),
                _ => return,
            };
        }
        _ => {}
    }
}
