//! Schemas of JSON data, and everything that decides something about them. There is no I/O here.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! Read in this order:
//!
//! 1. [`Schema`]: one JSON Schema, compiled, with limits for its size and for the time of a check.
//!    `refs` resolves its references first, and `guard` limits the work that they cause.
//! 2. [`Version`] and [`Versions`]: the data of an event type changes over years. Each version has
//!    a schema, and steps that turn data of the version before into its own.
//! 3. [`Step`]: what an upcaster can do.
//! 4. `compare`: whether a version can read all data of another one. It uses `example`, which makes
//!    data for a schema, `image`, which computes the schema of upcast data, and `proof`.
//!
//! ```
//! use handfast_schema::{Compatibility, Version, Versions};
//!
//! let first = r#"{"schema": {
//!     "type": "object", "properties": {"total": {"type": "number"}}, "required": ["total"],
//!     "additionalProperties": false
//! }}"#;
//! let second = r#"{
//!     "schema": {"type": "object", "required": ["amount", "currency"]},
//!     "upcast": [
//!         {"rename": {"field": "/total", "to": "amount"}},
//!         {"default": {"field": "/currency", "value": "EUR"}}
//!     ]
//! }"#;
//!
//! let mut versions = Versions::default();
//! versions.take(serde_json::from_str(first)?, Compatibility::default())?;
//! versions.take(serde_json::from_str(second)?, Compatibility::default())?;
//!
//! // An event is appended with the number of its version, and read by code of the second one.
//! versions.check(1, r#"{"total": 12.50}"#).map_err(|why| why.join("; "))?;
//! let data = versions.upcast(r#"{"total": 12.50}"#, 1, 2)?;
//! assert_eq!(data, r#"{"amount":12.50,"currency":"EUR"}"#);
//!
//! // A later version must read all of them.
//! let third: Version = serde_json::from_str(r#"{"schema": {"required": ["customer"]}}"#)?;
//! let refused = versions.take(third, Compatibility::default()).unwrap_err();
//! assert!(refused.to_string().contains(r#""customer" is a required property"#));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
#![forbid(unsafe_code)]

mod budget;
mod compare;
mod cure;
mod data;
mod example;
mod formats;
mod guard;
mod image;
mod keywords;
mod parts;
mod pattern;
mod proof;
mod refs;
mod schema;
mod shape;
mod step;
mod types;
mod version;

pub use compare::examples;
pub use data::Pointer;
pub use schema::{QUICK_STEPS_MAX, SHOWN_MAX, Schema, parts, shortened};
pub use step::{Step, Type};
pub use types::Types;
pub use version::{
    Compatibility, Declared, Incompatible, Refused, VERSIONS_MAX, Version, Versions,
};
