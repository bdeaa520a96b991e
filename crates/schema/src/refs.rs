//! Resolves the references within a schema. Nothing outside of it is ever read.
//!
//! The result accepts the same data, and has no identifiers or anchors. A reference is replaced by
//! its target. Only recursive ones stay, or all of them if the copies would be too large; they then
//! point into the definitions of the root.

mod index;

use jsonschema::Draft;
use serde_json::{Map, Value, json};

use self::index::{Index, REFERENCES};
use crate::keywords::{DEFINITIONS, Holds, IN_PLACE, anywhere, children, holds};

/// The maximum number of different subschemas that references lead to.
const TARGETS_MAX: usize = 500;
/// The maximum number of references that lead from one to the next for the same value.
const CHAIN_MAX: usize = 32;
/// The maximum number of references that one schema follows for the same value.
const IN_PLACE_MAX: usize = 1_000;
/// References are replaced as long as the result has no more bytes than this, roughly.
const INLINED_BYTES_MAX: usize = 60_000;
/// The same for the levels of subschemas.
const INLINED_DEPTH_MAX: usize = 24;

/// Keywords that say where a subschema is. They mean nothing once references are resolved.
const PLACES: [&str; 6] = ["$schema", "$id", "id", "$anchor", "$dynamicAnchor", "$recursiveAnchor"];
const ANNOTATIONS: [&str; 5] = ["title", "description", "default", "examples", "$comment"];

pub fn has_references(schema: &Value) -> bool {
    anywhere(schema, &|schema| REFERENCES.iter().any(|name| schema.get(name).is_some()))
}

pub fn draft_of(schema: &Value) -> Draft {
    Draft::default().detect(schema)
}

/// The keyword of the root under which the remaining references find their targets.
pub fn definitions(draft: Draft) -> &'static str {
    if is_old(draft) { "definitions" } else { "$defs" }
}

/// Before 2019, the keywords beside `$ref` are ignored.
fn is_old(draft: Draft) -> bool {
    matches!(draft, Draft::Draft4 | Draft::Draft6 | Draft::Draft7)
}

/// # Errors
/// A reference leads out of the schema, nowhere, or in a circle without descending into the data.
pub fn resolved(schema: &Value) -> Result<Value, String> {
    let mut graph = Graph { index: Index::of(schema)?, targets: Vec::new() };
    graph.number(schema, "root")?;
    let mut next = 0;
    while let Some(target) = graph.targets.get(next) {
        graph.add_edges(next, target.schema, true)?;
        next += 1;
    }
    let mut known = vec![None; graph.targets.len()];
    (0..graph.targets.len()).try_for_each(|one| graph.in_place(one, 0, &mut known).map(drop))?;
    let recursive = (0..graph.targets.len()).map(|one| graph.is_recursive(one)).collect();
    let inlined = Writer { graph: &graph, stays: recursive, room: Some(INLINED_BYTES_MAX) }.root();
    let mut stays = vec![true; graph.targets.len()];
    stays[0] = graph.is_recursive(0);
    let root = inlined.or_else(|| Writer { graph: &graph, stays, room: None }.root());
    Ok(root.expect("only copies can be too large"))
}

/// The root, and the subschemas that references lead to from there.
struct Graph<'a> {
    index: Index<'a>,
    targets: Vec<Target<'a>>,
}

struct Target<'a> {
    schema: &'a Value,
    /// Its name among the definitions of the result.
    name: String,
    /// The targets of its references, and whether they apply to the same value.
    edges: Vec<(usize, bool)>,
}

impl<'a> Graph<'a> {
    fn find(&self, schema: &Value) -> Option<usize> {
        self.targets.iter().position(|target| std::ptr::eq(target.schema, schema))
    }

    fn number(&mut self, schema: &'a Value, reference: &str) -> Result<usize, String> {
        if let Some(known) = self.find(schema) {
            return Ok(known);
        }
        if self.targets.len() > TARGETS_MAX {
            return Err(format!("its references lead to more than {TARGETS_MAX} schemas"));
        }
        let last = reference.rsplit(['/', '#']).next().unwrap_or_default();
        let mut name: String = last.chars().filter(char::is_ascii_alphanumeric).take(64).collect();
        if name.is_empty() || self.targets.iter().any(|target| target.name == name) {
            name += &format!("_{}", self.targets.len());
        }
        self.targets.push(Target { schema, name, edges: Vec::new() });
        Ok(self.targets.len() - 1)
    }

    fn add_edges(&mut self, from: usize, schema: &'a Value, in_place: bool) -> Result<(), String> {
        for (reference, target) in self.index.targets(schema)? {
            let to = self.number(target, reference)?;
            self.targets[from].edges.push((to, in_place));
        }
        if self.is_only_reference(schema) {
            return Ok(());
        }
        let mut used = children(schema).into_iter().filter(|(key, _)| !DEFINITIONS.contains(key));
        used.try_for_each(|(keyword, child)| {
            self.add_edges(from, child, in_place && IN_PLACE.contains(&keyword))
        })
    }

    fn is_only_reference(&self, schema: &Value) -> bool {
        is_old(self.index.draft) && schema.get("$ref").is_some()
    }

    /// The longest chain and the number of references that a target follows for the same value.
    fn in_place(
        &self,
        one: usize,
        before: usize,
        known: &mut [Option<(usize, usize)>],
    ) -> Result<(usize, usize), String> {
        let Target { name, edges, .. } = &self.targets[one];
        let (mut chain, mut count) = known[one].unwrap_or_default();
        if known[one].is_none() && before <= CHAIN_MAX {
            for (to, _) in edges.iter().filter(|(_, in_place)| *in_place) {
                let (further, more) = self.in_place(*to, before + 1, known)?;
                (chain, count) = (chain.max(further + 1), count + more + 1);
            }
        }
        if before + chain > CHAIN_MAX {
            return Err(format!(
                "references lead in a circle, or more than {CHAIN_MAX} times in a row, without \
                 descending into the data (at `{name}`)"
            ));
        }
        if count > IN_PLACE_MAX {
            return Err(format!("`{name}` follows over {IN_PLACE_MAX} references for one value"));
        }
        known[one] = Some((chain, count));
        Ok((chain, count))
    }

    fn is_recursive(&self, one: usize) -> bool {
        let (mut seen, mut open) = (vec![false; self.targets.len()], vec![one]);
        while let Some(next) = open.pop() {
            for (to, _) in &self.targets[next].edges {
                if !std::mem::replace(&mut seen[*to], true) {
                    open.push(*to);
                }
            }
        }
        seen[one]
    }
}

/// Writes the result. Its methods return `None` if there is no room for it.
struct Writer<'a> {
    graph: &'a Graph<'a>,
    /// For each target, whether references to it stay.
    stays: Vec<bool>,
    /// The bytes that are left, if they are limited.
    room: Option<usize>,
}

impl Writer<'_> {
    fn root(mut self) -> Option<Value> {
        let Graph { index, targets } = self.graph;
        let mut kept = Map::new();
        for (number, target) in targets.iter().enumerate() {
            if self.stays[number] {
                kept.insert(target.name.clone(), self.copy(target.schema, 0)?);
            }
        }
        let mut root = self.copy(targets[0].schema, 0)?;
        if !root.is_object() || root.get("$ref").is_some() {
            root = json!({ "allOf": [root] });
        }
        if let Some(dialect) = targets[0].schema.get("$schema") {
            root["$schema"] = dialect.clone();
        }
        if !kept.is_empty() {
            root[definitions(index.draft)] = kept.into();
        }
        Some(root)
    }

    fn spend(&mut self, bytes: usize, depth: usize) -> Option<()> {
        if let Some(room) = &mut self.room {
            *room = room.checked_sub(bytes).filter(|_| depth <= INLINED_DEPTH_MAX)?;
        }
        Some(())
    }

    fn copy(&mut self, schema: &Value, depth: usize) -> Option<Value> {
        let Some(keywords) = schema.as_object() else { return self.data(schema) };
        self.spend(2, depth)?;
        let mut referred = Vec::new();
        for (_, target) in self.graph.index.targets(schema).ok()? {
            referred.push(self.reference(target, depth)?);
        }
        if self.graph.is_only_reference(schema) {
            return referred.pop();
        }
        let mut copy = Map::new();
        for (keyword, value) in keywords {
            let is = |names: &[&str]| names.contains(&keyword.as_str());
            let is_reference = is(&REFERENCES) && !is_old(self.graph.index.draft);
            if !(is_reference || is(&PLACES) || is(&DEFINITIONS) || is(&ANNOTATIONS)) {
                self.spend(keyword.len(), depth)?;
                copy.insert(keyword.clone(), self.keyword(keyword, value, depth + 1)?);
            }
        }
        if copy.is_empty() && referred.len() == 1 {
            return referred.pop();
        }
        if !referred.is_empty()
            && let Value::Array(all) = copy.entry("allOf").or_insert_with(|| json!([]))
        {
            all.extend(referred);
        }
        Some(copy.into())
    }

    fn keyword(&mut self, keyword: &str, value: &Value, depth: usize) -> Option<Value> {
        match (holds(keyword), value) {
            (Some(Holds::Named), Value::Object(named)) => {
                let copy = |(name, schema): (&String, _)| {
                    self.spend(name.len(), depth)?;
                    Some((name.clone(), self.copy(schema, depth)?))
                };
                named.iter().map(copy).collect()
            }
            (Some(Holds::Schemas), Value::Array(list)) => {
                list.iter().map(|schema| self.copy(schema, depth)).collect()
            }
            (Some(Holds::Schemas), _) => self.copy(value, depth),
            _ => self.data(value),
        }
    }

    fn data(&mut self, value: &Value) -> Option<Value> {
        self.spend(value.to_string().len(), 0).map(|()| value.clone())
    }

    fn reference(&mut self, target: &Value, depth: usize) -> Option<Value> {
        let number = self.graph.find(target)?;
        if !self.stays[number] {
            return self.copy(target, depth + 1);
        }
        let (within, name) =
            (definitions(self.graph.index.draft), &self.graph.targets[number].name);
        Some(json!({ "$ref": format!("#/{within}/{name}") }))
    }
}
