//! The fields that the first forms lack, as the functions of version 0.5 take and return them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use crate::{
    CurrentStep, FailingStep, ListFilter, StepFailure, TransactionFilter, TransactionLine,
    labels::read_labels, not_null,
};

/// One JSON object with the fields of two types.
///
/// A request or a [`crate::Transaction`] can be written this way, but not read. Prefer the types
/// that have all fields, such as [`crate::TransactionView`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extended<B, X> {
    #[serde(flatten)]
    pub base: B,
    #[serde(flatten)]
    pub extra: X,
}

/// The fields of a [`crate::Transaction`] that only a `GET` returns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct TransactionDetails {
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub step_failures: Vec<StepFailure>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_of: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarted_as: Option<String>,
}

/// The further fields of a [`TransactionLine`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct LineDetails {
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<CurrentStep>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restarted: bool,
}

/// A [`crate::TransactionPage`] whose lines have their labels and steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DetailedPage {
    pub transactions: Vec<Extended<TransactionLine, LineDetails>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
}

/// The further fields of [`crate::SagaRuns`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct SagaRunsDetails {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing_steps: Vec<FailingStep>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending_starts: Vec<crate::PendingStarts>,
}

/// The fields of a start beside those of [`crate::RunSaga`] or [`crate::BeginTransaction`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct StartOptions {
    #[serde(default, deserialize_with = "read_labels", skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

/// The filters of a list or a bulk command beside those of [`crate::ListFilter`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema, utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
#[non_exhaustive]
pub struct Selection {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub label: Vec<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
}

impl Selection {
    /// Whether it has no filter.
    pub fn is_empty(&self) -> bool {
        self.label.is_empty() && self.since_ms.is_none() && self.until_ms.is_none()
    }

    /// One filter with the fields of both.
    pub fn with(&self, filter: ListFilter) -> TransactionFilter {
        let Self { label, since_ms, until_ms } = self.clone();
        TransactionFilter { label, since_ms, until_ms, ..filter.into() }
    }
}
