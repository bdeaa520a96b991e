//! Compares a definition with the stored one, so that clients need not know which spellings mean
//! the same.

use handfast_node_base::problem::{Problem, codes};
use handfast_saga::{edition, limits};
use handfast_wire as wire;
use serde_json::Value as Json;

use super::Definitions;

impl Definitions {
    /// The stored version of the saga `name`, if it is this definition. Only the parts that
    /// `shown` leaves of both definitions count. Nothing changes.
    ///
    /// # Errors
    /// That version is not stored, or has other content.
    pub async fn compare_as_shown(
        &self,
        name: &str,
        definition: &wire::SagaDefinition,
        shown: fn(wire::SagaDefinition) -> wire::SagaDefinition,
    ) -> Result<wire::Saga, Problem> {
        let stored = self.show(name, Some(definition.version)).await?;
        let sent = self.version_of(shown(definition.clone()), Some(&stored));
        let kept = self.version_of(shown(stored.definition.clone()), None);
        if limits::is_same_version(&sent, &kept) {
            Ok(stored)
        } else {
            Err(version_taken(&sent, &kept))
        }
    }

    /// A definition as it is compared with the `stored` one: without its limits, and with that
    /// one's edition, if the difference does not matter to the sender.
    pub(super) fn version_of(
        &self,
        mut definition: wire::SagaDefinition,
        stored: Option<&wire::Saga>,
    ) -> wire::SagaDefinition {
        limits::take(&mut definition);
        if let Some(stored) = stored
            && edition::fits_stored(&definition, self.key_source, &stored.definition)
        {
            definition.edition = stored.definition.edition;
        }
        definition
    }
}

/// The refusal of a definition whose version is stored with other content.
pub(super) fn version_taken(sent: &wire::SagaDefinition, stored: &wire::SagaDefinition) -> Problem {
    let wire::SagaDefinition { name, version, .. } = stored;
    let [sent, stored] = [sent, stored].map(|it| serde_json::to_value(it).expect("text keys only"));
    let path = difference(&sent, &stored).join(".");
    let detail =
        format!("`{name}@{version}` is stored with another definition, which differs at `{path}`");
    let cure = "Raise the version, and keep the old one until its runs have ended. In \
                development, `handfast serve --dev` replaces a changed version.";
    Problem::new(&codes::SAGA_VERSION_TAKEN, detail).cure(cure)
}

/// The path of the first value that differs. Branches are given by their names.
fn difference(sent: &Json, stored: &Json) -> Vec<String> {
    let parts: Vec<(String, &Json, &Json)> = match (sent, stored) {
        (Json::Object(one), Json::Object(other)) => {
            let names = one.keys().chain(other.keys());
            names.map(|name| (name.clone(), &sent[name], &stored[name])).collect()
        }
        (Json::Array(one), Json::Array(other)) => {
            let part = |at: usize| {
                let name = sent[at]["name"].as_str().or(stored[at]["name"].as_str());
                (name.map_or_else(|| at.to_string(), Into::into), &sent[at], &stored[at])
            };
            (0..one.len().max(other.len())).map(part).collect()
        }
        // A group of settings, such as `retry`, is absent unless one of them is set. A branch that
        // only one definition has is given by its name alone.
        (Json::Object(fields), Json::Null) | (Json::Null, Json::Object(fields))
            if !fields.contains_key("name") =>
        {
            fields.keys().map(|name| (name.clone(), &sent[name], &stored[name])).collect()
        }
        _ => Vec::new(),
    };
    let first = parts.into_iter().find(|(_, sent, stored)| sent != stored);
    first.map_or_else(Vec::new, |(name, sent, stored)| {
        [vec![name], difference(sent, stored)].concat()
    })
}
