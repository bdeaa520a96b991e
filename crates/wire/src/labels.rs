//! The labels of transactions, and the filters by label and by time.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::not_null;

/// The texts by which a transaction can be found, by their names.
pub type Labels = BTreeMap<String, String>;

/// The fields of a start beside those of [`crate::RunSaga`] or [`crate::BeginTransaction`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct StartOptions {
    /// At most 8 texts of up to 256 bytes by which the transaction can be found, with names like a
    /// branch's. They are not templates. Each replaces the definition's label of its name, and an
    /// empty one is left out. A repeated request keeps the labels of the first.
    #[serde(default, deserialize_with = "read_labels", skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

/// The filters of a list or a bulk command beside those of [`crate::ListFilter`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema, utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
#[non_exhaustive]
pub struct Selection {
    /// Only transactions with all of these labels, at most 8. Each is `NAME=TEXT`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub label: Vec<String>,
    /// Only transactions that last changed at this time or later, in milliseconds since 1970.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// Only transactions that last changed before this time, in milliseconds since 1970.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
}

impl Selection {
    /// Whether it has no filter.
    pub fn is_empty(&self) -> bool {
        self.label.is_empty() && self.since_ms.is_none() && self.until_ms.is_none()
    }
}

/// Reads null as an empty text, so that a value which a caller lacks does not fail its start.
pub(crate) fn read_labels<'de, D: Deserializer<'de>>(from: D) -> Result<Labels, D::Error> {
    let given = Option::<BTreeMap<String, Option<String>>>::deserialize(from)?;
    let mut labels = Labels::new();
    for (name, text) in given.unwrap_or_default() {
        labels.insert(name, text.unwrap_or_default());
    }
    Ok(labels)
}
