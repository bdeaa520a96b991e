//! The labels of transactions.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};

/// The texts by which a transaction can be found, by their names.
pub type Labels = BTreeMap<String, String>;

/// Reads null as an empty text, so that a value which a caller lacks does not fail its start.
pub(crate) fn read_labels<'de, D: Deserializer<'de>>(from: D) -> Result<Labels, D::Error> {
    let given = Option::<BTreeMap<String, Option<String>>>::deserialize(from)?;
    let mut labels = Labels::new();
    for (name, text) in given.unwrap_or_default() {
        labels.insert(name, text.unwrap_or_default());
    }
    Ok(labels)
}
