//! Schemas: checked, compared and upcast.
#![allow(clippy::unwrap_used)]

mod compatible;
mod limits;
mod random;
mod references;
mod schema;
mod upcast;

use handfast_schema::{Compatibility, Refused, Version, Versions};
use serde_json::{Value, json};

/// A version as it is declared.
fn version(schema: Value, upcast: Value) -> Version {
    let text = json!({ "schema": schema, "upcast": upcast }).to_string();
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Takes versions one after the other. Only the last one is checked.
fn take(versions: Vec<Version>, compatibility: Compatibility) -> Result<Versions, Refused> {
    let mut taken = Versions::default();
    let last = versions.len() - 1;
    for (index, version) in versions.into_iter().enumerate() {
        taken.take(version, if index == last { compatibility } else { Compatibility::None })?;
    }
    Ok(taken)
}

/// What is said of a second version.
fn told(old: Value, new: Value, upcast: Value) -> Vec<String> {
    let versions = vec![version(old, json!([])), version(new, upcast)];
    match take(versions, Compatibility::default()) {
        Ok(_) => Vec::new(),
        Err(refused) => refused.to_string().lines().map(ToOwned::to_owned).collect(),
    }
}
