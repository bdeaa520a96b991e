//! Searches for values with which a condition or a rule has a wanted result.
//!
//! It tries the literals of the expression, their neighbours, and a few values of each type.

use chrono::{DateTime, SecondsFormat};
use handfast_saga::Expression;
use serde_json::{Map, Value, json};

/// The most combinations of values that one search tries.
const TRIALS_MAX: usize = 2_000;
/// The most fields that one search changes.
const FIELDS_MAX: usize = 12;
/// The longest list or text that is made for a literal, as in `size(input.lines) > 10`.
const LENGTH_MAX: u64 = 200;
const OTHER_TEXT: &str = "made-up";
const DAY_MS: u64 = 86_400_000;

/// A field that a search may change.
pub(super) struct FreeField {
    /// Begins with the name of the value, such as `input` or `body`.
    pub(super) path: Vec<String>,
    /// The likeliest first. `None` leaves the field out.
    pub(super) candidates: Vec<Option<Value>>,
}

/// The fields that an expression reads in `values`, and the fields within these, which its loops
/// may read. `text` is the expression, or empty if only its reads are known.
pub(super) fn fields_read(
    (expression, text): (&Expression, &str),
    values: &Value,
    now_ms: u64,
) -> Vec<FreeField> {
    let reads = expression.reads().iter().chain(expression.key_tests());
    let paths = reads.map(|it| ([std::slice::from_ref(&it.root), &it.path].concat(), it.is_test));
    let mut paths = Vec::from_iter(paths);
    let mut next = 0;
    while let Some((path, is_test)) = paths.get(next).cloned().filter(|_| next < 4 * FIELDS_MAX) {
        let inner = match value_at(values, &path).filter(|_| !is_test) {
            Some(Value::Array(items)) if !items.is_empty() => vec!["0".into()],
            Some(Value::Object(all)) => {
                all.keys().filter(|it| text.contains(*it)).cloned().collect()
            }
            _ => Vec::new(),
        };
        paths.extend(inner.into_iter().map(|part| ([&path[..], &[part]].concat(), false)));
        next += 1;
    }
    let field = |(path, is_test): (Vec<String>, bool)| {
        let name = path.last().map_or("", String::as_str);
        let likely = candidates(name, value_at(values, &path), text, now_ms).into_iter().map(Some);
        let (absent, null) = (is_test.then_some(None), is_test.then_some(Some(Value::Null)));
        let mut candidates = Vec::from_iter(likely.chain(null));
        candidates.splice(1..1, absent);
        FreeField { path, candidates }
    };
    paths.into_iter().map(field).collect()
}

fn candidates(name: &str, current: Option<&Value>, text: &str, now_ms: u64) -> Vec<Value> {
    let (before, after) = text.split_once(&format!(".{name}")).unwrap_or(("", text));
    let literals = [literals(after), literals(before)].concat();
    let mut near = literals.iter().map(|literal| with_neighbours(literal, current));
    let is_flag = after.is_empty() || after.trim_start().starts_with(['&', '|', '?', '\n']);
    let first = if is_flag { None } else { near.next() };
    let usual = [json!(true), json!(false), json!(OTHER_TEXT), json!(0), json!(1)];
    let times = [2, 1, 0].map(|days| time_after(days, now_ms));
    let dates = times.clone().map(|time| time[..10].to_owned());
    let rare = [json!(1_000_000), json!(""), json!("1"), json!([]), json!([1, 1]), json!({})];
    let all = first.into_iter().flatten().chain(usual).chain(near.flatten()).chain(rare);
    all.chain(times.into_iter().chain(dates).map(Value::from)).collect()
}

/// A time in RFC 3339.
pub(super) fn time_after(days: u64, now_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis((now_ms + days * DAY_MS).cast_signed());
    time.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// A literal, and the values for which a comparison with it has the other result.
fn with_neighbours(literal: &Value, current: Option<&Value>) -> Vec<Value> {
    let number = match literal {
        Value::Bool(flag) => return vec![json!(flag), json!(!flag)],
        Value::Number(number) => number,
        text => return vec![text.clone(), json!(OTHER_TEXT), json!([text])],
    };
    let near = [0, 1, -1].map(|by: i32| match number.as_i64() {
        Some(whole) => json!(whole.saturating_add(by.into())),
        None => json!(number.as_f64().unwrap_or_default() + f64::from(by)),
    });
    let lengths = near.iter().filter_map(Value::as_u64).filter(|length| *length <= LENGTH_MAX);
    let lengths = lengths.map(|length| length as usize);
    match current {
        Some(Value::Array(items)) => {
            lengths.map(|length| items.iter().cycle().take(length).cloned().collect()).collect()
        }
        // An amount may be a text, and a text may be measured.
        Some(Value::String(_)) => {
            let texts = near.iter().map(Value::to_string).chain(lengths.map(|it| "a".repeat(it)));
            texts.map(Value::from).chain(near.clone()).collect()
        }
        _ => near.to_vec(),
    }
}

/// The texts, numbers and booleans that are written in an expression.
pub(super) fn literals(mut text: &str) -> Vec<Value> {
    let is_in_word = |c: char| c.is_alphanumeric() || c == '_' || c == '.';
    let mut found = Vec::new();
    while let Some(start) = text.find(|c| is_in_word(c) || matches!(c, '\'' | '"' | '-')) {
        let Some(first) = text[start..].chars().next() else { break };
        let rest = &text[start + first.len_utf8()..];
        if matches!(first, '\'' | '"') {
            let (literal, rest) = rest.split_once(first).unwrap_or((rest, ""));
            found.push(literal.into());
            text = rest;
        } else {
            let length = first.len_utf8() + rest.find(|c| !is_in_word(c)).unwrap_or(rest.len());
            let word = serde_json::from_str::<Value>(&text[start..start + length]);
            found.extend(word.ok().filter(|word| !word.is_null()));
            text = &text[start + length..];
        }
    }
    found
}

/// The first variant of `values` that is wanted: `values` itself, then those with few and likely
/// changes.
pub(super) fn search(
    values: &Value,
    fields: Vec<FreeField>,
    is_wanted: &mut dyn FnMut(&Value) -> bool,
) -> Option<Value> {
    let mut distinct: Vec<FreeField> = Vec::new();
    for FreeField { path, candidates } in fields {
        let at = distinct.iter().position(|known| known.path == path).unwrap_or(distinct.len());
        if at == distinct.len() {
            distinct.push(FreeField { path, candidates: Vec::new() });
        }
        for candidate in candidates {
            if !distinct[at].candidates.contains(&candidate) {
                distinct[at].candidates.push(candidate);
            }
        }
    }
    distinct.truncate(FIELDS_MAX);
    let mut search = Search { is_wanted, trials_left: TRIALS_MAX };
    (0..=ranks_of(&distinct)).find_map(|ranks| search.with_ranks(values, &distinct, ranks))
}

fn ranks_of(fields: &[FreeField]) -> usize {
    fields.iter().map(|field| field.candidates.len()).sum()
}

struct Search<'a> {
    is_wanted: &'a mut dyn FnMut(&Value) -> bool,
    trials_left: usize,
}

impl Search<'_> {
    /// Tries the variants whose ranks add up to `ranks`. An unchanged field has the rank 0, and its
    /// first candidate the rank 1.
    fn with_ranks(&mut self, values: &Value, fields: &[FreeField], ranks: usize) -> Option<Value> {
        if self.trials_left == 0 || ranks > ranks_of(fields) {
            return None;
        }
        let Some((field, others)) = fields.split_first() else {
            self.trials_left -= 1;
            return (self.is_wanted)(values).then(|| values.clone());
        };
        let least = ranks.saturating_sub(ranks_of(others));
        (least..=ranks.min(field.candidates.len())).find_map(|rank| {
            let Some(at) = rank.checked_sub(1) else {
                return self.with_ranks(values, others, ranks);
            };
            let mut changed = values.clone();
            set(&mut changed, &field.path, field.candidates[at].clone());
            self.with_ranks(&changed, others, ranks - rank)
        })
    }
}

pub(super) fn value_at<'v>(value: &'v Value, path: &[String]) -> Option<&'v Value> {
    path.iter().try_fold(value, |value, part| {
        value.get(part.as_str()).or_else(|| value.get(part.parse::<usize>().ok()?))
    })
}

/// Sets or removes a field, and makes the objects and lists that lead to it.
fn set(value: &mut Value, path: &[String], new: Option<Value>) {
    let Some((part, rest)) = path.split_first() else {
        *value = new.unwrap_or_default();
        return;
    };
    let position = part.parse::<usize>().ok().filter(|at| *at < LENGTH_MAX as usize);
    match (&mut *value, position) {
        (Value::Object(fields), _) if rest.is_empty() && new.is_none() => _ = fields.remove(part),
        (Value::Object(fields), _) => set(fields.entry(part).or_insert(Value::Null), rest, new),
        (Value::Array(items), Some(at)) => {
            items.resize(items.len().max(at + 1), Value::Null);
            set(&mut items[at], rest, new);
        }
        _ => {
            *value = position.map_or(Value::Object(Map::new()), |_| json!([]));
            set(value, path, new);
        }
    }
}
