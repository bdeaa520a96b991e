//! Shortens the response of a step that is too long to be stored as its output, so that later steps
//! still find the values that they need.
//!
//! The values that the plan's templates use are kept first; short fields follow, for callers and
//! for calls that are added or edited later. An object or list that is kept in part becomes an
//! object that begins like [`OMITTED`], so that no template takes the part for the whole. If a
//! condition asks for a field that such an object never had, the field's name is listed in
//! [`ABSENT_FIELDS`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use handfast_core::{limits::OUTPUT_BYTES_MAX, plan::Plan, vote::Proof};
use handfast_participants::{
    service::{ANSWER_BYTES_MAX, OMITTED},
    template_value::OFFSETS,
};
use handfast_saga::ABSENT_FIELDS;
use handfast_wire::template::Name;
use serde_json::value::RawValue;

use super::{Fields, PlanReads};

/// The longest field that is kept although the plan does not use it.
const UNUSED_BYTES_MAX: usize = 1024;
/// How many levels of objects are searched for such fields.
const UNUSED_DEPTH_MAX: usize = 3;
/// How many fields are looked at.
const UNUSED_FIELDS_MAX: usize = 1024;

/// The output of the branch with this name, in at most [`OUTPUT_BYTES_MAX`].
pub fn shorten(answer: &str, branch: &str, plan: &Plan) -> String {
    let fields = Fields::default();
    let Some(whole) = fields.whole(answer) else { return OMITTED.into() };
    let in_plan = PlanReads::in_plan(plan);
    let (mut used, mut absent) = (Vec::new(), BTreeMap::<_, BTreeSet<&str>>::new());
    for path in in_plan.tested_paths(branch) {
        let (found, value) = follow(&fields, whole, &path);
        match path.get(found) {
            Some(field) if value.get().starts_with('{') => {
                absent
                    .entry([&path[..found], &[ABSENT_FIELDS]].concat())
                    .or_default()
                    .insert(*field);
            }
            _ => used.push((path[..found].to_vec(), value)),
        }
    }
    let absent = absent
        .into_iter()
        .filter_map(|(path, names)| Some((path, serde_json::value::to_raw_value(&names).ok()?)));
    let absent: Vec<_> = absent.collect();
    let mut kept = ShortenedValue::Part(BTreeMap::new());
    let mut room = OUTPUT_BYTES_MAX - OMITTED.len();
    // Conditions can ask whether a value is there, however long it is.
    for (path, names) in &absent {
        kept.add(path, Some(&**names), &mut room);
    }
    for (path, _) in used.iter().filter(|(_, value)| value.get().len() > OMITTED.len()) {
        kept.add(path, None, &mut room);
    }
    for path in in_plan.named_paths(branch) {
        let (found, value) = follow(&fields, whole, &path);
        used.extend((found == path.len()).then_some((path, value)));
    }
    // Ids, which undos need, must not give way to one long value.
    used.sort_by_key(|(_, value)| value.get().len());
    // Without them, a timestamp would be read in another time zone.
    used.splice(..0, fields.get(whole, OFFSETS).map(|offsets| (vec![OFFSETS], offsets)));
    for (path, value) in used {
        kept.add(&path, Some(value), &mut room);
    }
    for (path, value) in short_fields(whole) {
        kept.add(&path.iter().map(String::as_str).collect::<Vec<_>>(), Some(value), &mut room);
    }
    kept.json()
}

/// Whether the plan finds the same values in two outputs of the branch with this name.
pub fn reads_the_same(plan: &Plan, branch: &str, outputs: [&str; 2]) -> bool {
    let fields = Fields::default();
    let used = PlanReads::in_plan(plan);
    let [Some(one), Some(other)] = outputs.map(|output| fields.whole(output)) else { return false };
    used.named_paths(branch)
        .chain(used.tested_paths(branch))
        .all(|path| follow(&fields, one, &path).1.get() == follow(&fields, other, &path).1.get())
}

/// How many parts of a path exist, and the value at the last of them.
fn follow<'a>(fields: &Fields<'a>, whole: &'a RawValue, path: &[&str]) -> (usize, &'a RawValue) {
    let mut value = whole;
    for (found, part) in path.iter().enumerate() {
        let Some(inner) = fields.get(value, part) else { return (found, value) };
        value = inner;
    }
    (path.len(), value)
}

/// Whether a value lacks parts that were in the answer.
pub(super) fn is_partial(value: &RawValue) -> bool {
    is_partial_text(value.get())
}

pub(super) fn is_partial_text(json: &str) -> bool {
    json.starts_with(OMITTED.trim_end_matches('}'))
}

/// The start of the name under which a branch's first partial item is among the outputs. No branch
/// can have it.
pub(super) const PARTIAL_ITEM: &str = "partial item of ";

/// If the outputs of a branch's items have one that lacks parts: its position, as another output.
pub fn partial_item(branch: &str, list: &Proof) -> Option<(String, Proof)> {
    let list = list.is_partial().then_some(&list.0)?;
    let at = serde_json::from_str::<Vec<&RawValue>>(list).ok()?.into_iter().position(is_partial)?;
    Some(([PARTIAL_ITEM, branch].concat(), Proof(at.to_string())))
}

pub(super) fn not_kept(name: &Name<'_>) -> String {
    format!(
        "`{{{{{name}}}}}` is missing, or was not kept: of a text or JSON answer of up to \
         {ANSWER_BYTES_MAX} bytes, the values in use are kept, up to {OUTPUT_BYTES_MAX} bytes"
    )
}

/// The short fields of an object and of the objects in it, the outer ones first.
fn short_fields(whole: &RawValue) -> Vec<(Vec<String>, &RawValue)> {
    let mut found = Vec::new();
    let mut objects = VecDeque::from([(Vec::new(), whole)]);
    let mut left = UNUSED_FIELDS_MAX;
    while let Some((path, object)) = objects.pop_front() {
        let fields = serde_json::from_str::<BTreeMap<String, &RawValue>>(object.get());
        for (name, value) in fields.unwrap_or_default().into_iter().take(left) {
            left -= 1;
            if name.len() > UNUSED_BYTES_MAX {
                continue;
            }
            let path = [&path[..], &[name]].concat();
            if value.get().len() <= UNUSED_BYTES_MAX {
                found.push((path, value));
            } else if path.len() < UNUSED_DEPTH_MAX {
                objects.push_back((path, value));
            }
        }
    }
    found
}

/// What is kept of a value.
enum ShortenedValue<'a> {
    Whole(&'a RawValue),
    /// By the names of fields, or positions in a list, each written as a JSON string.
    Part(BTreeMap<String, Self>),
}

impl<'a> ShortenedValue<'a> {
    /// Adds the value at a path, if the JSON grows by at most `room`. Takes that from `room`.
    /// Without a value, it only notes that there was one.
    fn add(&mut self, path: &[&str], value: Option<&'a RawValue>, room: &mut usize) -> bool {
        let Self::Part(fields) = self else { return true };
        let Some((first, rest)) = path.split_first() else {
            let Some(value) = value else { return true };
            let Some(left) = (*room + self.len()).checked_sub(value.get().len()) else {
                return false;
            };
            (*self, *room) = (Self::Whole(value), left);
            return true;
        };
        let name = serde_json::to_string(first).expect("a text can be written as JSON");
        if let Some(field) = fields.get_mut(&name) {
            return field.add(rest, value, room);
        }
        let mut field = Self::Part(BTreeMap::new());
        let Some(mut left) = room.checked_sub(field_len(&name, &field)) else { return false };
        let fits = field.add(rest, value, &mut left);
        if fits {
            fields.insert(name, field);
            *room = left;
        }
        fits
    }

    /// The length of its JSON.
    fn len(&self) -> usize {
        match self {
            Self::Whole(value) => value.get().len(),
            Self::Part(fields) => {
                let fields = fields.iter().map(|(name, field)| field_len(name, field));
                OMITTED.len() + fields.sum::<usize>()
            }
        }
    }

    fn json(&self) -> String {
        match self {
            Self::Whole(value) => value.get().into(),
            Self::Part(fields) => {
                let fields = fields.iter().map(|(name, field)| format!(",{name}:{}", field.json()));
                format!("{}{}}}", OMITTED.trim_end_matches('}'), fields.collect::<String>())
            }
        }
    }
}

fn field_len(name: &str, field: &ShortenedValue<'_>) -> usize {
    ",:".len() + name.len() + field.len()
}

#[cfg(test)]
mod tests {
    use handfast_core::{
        plan::{Call, Calls, Planned},
        work::{Param, Sql, Statement, Work},
    };
    use serde_json::json;

    use super::*;
    use crate::template::Values;

    fn plan(works: impl IntoIterator<Item = Work>) -> Plan {
        Plan { branches: works.into_iter().map(Planned::from).collect(), ..Plan::default() }
    }

    fn sql(names: &[String]) -> Work {
        let params = names.iter().cloned().map(Param::Output).collect();
        let statements = vec![Statement { params, ..Statement::default() }];
        Work::Sql(Sql { statements, ..Sql::default() })
    }

    fn find(output: &str, name: &str) -> Result<String, String> {
        let outputs = [("a".to_owned(), Proof(output.into()))];
        Values::of("", &outputs).find(&Name::parse(name).unwrap()).map(|value| value.get().into())
    }

    #[test]
    fn values_in_use_are_kept_wherever_they_are_named() {
        let rows: Vec<_> = (0..9_000).map(|at| json!({ "n": at })).collect();
        let answer = json!({ "data": { "id": "x", "rows": rows } }).to_string();
        let name = |at: usize| format!("{{{{a.data.rows.{at}.n}}}}");
        let path = |at| Call { path: format!("/{}", name(at)), ..Call::default() };
        let headers = vec![("h".into(), name(1))];
        let body = json!([name(2)]).to_string();
        let act = Call { headers, body, ..path(0) };
        let calls = Calls { act, undo: Some(path(3)), confirm: Some(path(4)), ..Calls::default() };
        let events = Work::Events(json!({ "events": [{ "data": name(5) }] }).to_string());
        let params = sql(&["a.data.rows.6.n".into(), "b.data.rows.7.n".into()]);
        let output = shorten(&answer, "a", &plan([Work::Calls(calls.into()), events, params]));
        for at in 0..7 {
            assert_eq!(find(&output, &format!("a.data.rows.{at}.n")), Ok(at.to_string()));
        }
        assert_eq!(find(&output, "a.data.id").as_deref(), Ok("\"x\""), "it is short");
        for part in ["a", "a.data", "a.data.rows", "a.data.rows.0", "a.data.rows.7.n"] {
            assert!(find(&output, part).unwrap_err().contains("not kept"), "{part}");
        }
    }

    #[test]
    fn a_value_is_kept_exactly_or_refused_and_the_limit_holds() {
        let mut seed = 7_usize;
        let mut below = |end: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) % end
        };
        for _ in 0..50 {
            let mut text = || "x".repeat(below(30_000) >> below(8));
            let mut list = || json!([text(), { "t": text() }, text()]);
            let answer =
                json!({ "p": list(), "q\"": list(), "r": list(), "z": "z".repeat(70_000) });
            let answer = answer.to_string();
            let mut name = || {
                let rest = ["", ".0", ".1", ".1.t", ".2"][below(5)];
                format!("a.{}{rest}", ["p", "q\"", "r"][below(3)])
            };
            let names: Vec<_> = (0..12).map(|_| name()).collect();
            let output = shorten(&answer, "a", &plan([sql(&names)]));
            assert!(output.len() <= OUTPUT_BYTES_MAX, "{}", output.len());
            for name in &names {
                let value = find(&answer, name).unwrap();
                match find(&output, name) {
                    Ok(kept) => assert_eq!(kept, value),
                    Err(_) => assert!(output.len() + value.len() + 100 > OUTPUT_BYTES_MAX),
                }
            }
        }
    }
}
