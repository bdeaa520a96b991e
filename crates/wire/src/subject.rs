//! Types for the subjects of personal data.

use serde::{Deserialize, Serialize};
#[cfg(feature = "openapi")]
use utoipa::ToSchema;

/// The type of the event that is appended when a subject is forgotten. Its data is a
/// [`ForgottenSubject`].
pub const SUBJECT_FORGOTTEN: &str = "SubjectForgotten";

/// The stream of the events [`SUBJECT_FORGOTTEN`]. Only the node appends to it.
pub const FORGOTTEN_STREAM: &str = "handfast-forgotten";

/// A person whose data in events is encrypted with a key of its own.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Subject {
    /// Its name, such as `customer-7`.
    pub name: String,
    /// When its key was made, in milliseconds since 1970. Absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_since_ms: Option<u64>,
    /// When it was last forgotten.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forgotten_at_ms: Option<u64>,
}

/// Destroys the key of a subject.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ForgetSubject {
    /// Why, such as the number of the request. It is kept, so it must not have personal data.
    pub reason: String,
    /// Also if no key is known. Personal data whose key is lost then counts as forgotten.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub anyway: bool,
}

/// The data of the event [`SUBJECT_FORGOTTEN`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ForgottenSubject {
    /// The name of the subject.
    pub subject: String,
}
