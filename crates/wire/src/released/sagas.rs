//! The first forms of a saga's definition, start and counts.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use crate::{
    AckWhen, Branch, Defaults, Definition, Labels, RunCounts, RunRequest, RunsWindow, SagaFinding,
    StoredDefinition, VersionRuns, Wait, not_null,
};

/// The first form of [`Definition`], which explains the fields and has more.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields, try_from = "AnyDefinition", into = "Definition")]
pub struct SagaDefinition {
    pub name: String,
    pub version: u32,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub input: Option<serde_json::Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<crate::TransactionIsolation>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_ms: Option<u64>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub deadline: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locks: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_wait_ms: Option<u64>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub lock_wait: Option<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub defaults: Option<Defaults>,
    pub branches: Vec<Branch>,
}

impl SagaDefinition {
    /// The labels of its runs, as templates over `input` and `gid`.
    pub fn labels(&self) -> &Labels {
        static NONE: Labels = Labels::new();
        self.defaults.as_ref().map_or(&NONE, |defaults| &defaults.released_labels)
    }

    /// Replaces the labels. They are kept inside `defaults`, so assign that field first.
    pub fn set_labels(&mut self, labels: Labels) {
        if labels != *self.labels() {
            self.defaults.get_or_insert_default().released_labels = labels;
            self.defaults.take_if(|defaults| *defaults == Defaults::default());
        }
    }
}

/// A definition that is read, and may have fields that the first form would lose.
#[derive(Deserialize)]
#[serde(transparent)]
struct AnyDefinition(Definition);

impl TryFrom<AnyDefinition> for SagaDefinition {
    type Error = &'static str;

    fn try_from(AnyDefinition(definition): AnyDefinition) -> Result<Self, Self::Error> {
        match (&definition.queue, definition.edition) {
            (Some(_), _) => Err("`SagaDefinition` has no field `queue`: use the type `Definition`"),
            (_, Some(_)) => Err("`SagaDefinition` has no `edition`: use the type `Definition`"),
            (None, None) => Ok(definition.into()),
        }
    }
}

impl From<SagaDefinition> for Definition {
    fn from(mut first: SagaDefinition) -> Self {
        let labels = first.labels().clone();
        first.set_labels(Labels::new());
        let SagaDefinition {
            name,
            version,
            description,
            input,
            isolation,
            timeout_ms,
            timeout,
            deadline_ms,
            deadline,
            locks,
            lock_wait_ms,
            lock_wait,
            defaults,
            branches,
        } = first;
        Self {
            name,
            version,
            description,
            input,
            isolation,
            timeout_ms,
            timeout,
            deadline_ms,
            deadline,
            locks,
            lock_wait_ms,
            lock_wait,
            defaults,
            branches,
            labels,
            queue: None,
            edition: None,
        }
    }
}

impl From<Definition> for SagaDefinition {
    fn from(definition: Definition) -> Self {
        let Definition {
            name,
            version,
            description,
            input,
            isolation,
            timeout_ms,
            timeout,
            deadline_ms,
            deadline,
            locks,
            lock_wait_ms,
            lock_wait,
            defaults,
            branches,
            labels,
            queue: _,
            edition: _,
        } = definition;
        let mut first = Self {
            name,
            version,
            description,
            input,
            isolation,
            timeout_ms,
            timeout,
            deadline_ms,
            deadline,
            locks,
            lock_wait_ms,
            lock_wait,
            defaults,
            branches,
        };
        first.set_labels(labels);
        first
    }
}

/// The first form of [`StoredDefinition`], which explains the fields and has more.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Saga {
    pub definition: SagaDefinition,
    #[serde(default)]
    pub findings: Vec<SagaFinding>,
    pub applied_at_ms: u64,
}

convert!(Saga <=> StoredDefinition { definition, findings, applied_at_ms } and {});

/// The first form of [`RunRequest`], which explains the fields and has more.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RunSaga {
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub gid: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<serde_json::Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ack: Option<AckWhen>,
}

convert!(RunSaga <=> RunRequest {
    gid, input, version, wait, ack
} and { labels, delay_ms, delay, written });

/// The first form of [`RunCounts`], which explains the fields and has more.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct SagaRuns {
    pub name: String,
    pub counted_at_ms: u64,
    pub window: RunsWindow,
    pub versions: Vec<VersionRuns>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
}

convert!(SagaRuns <=> RunCounts {
    name, counted_at_ms, window, versions, unchecked
} and { failing_steps, pending_starts });
