//! The fields of a branch, and how they are written.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

use crate::{
    BranchKind, Call, Compensation, EventCheck, Expect, Fence, Isolation, KeyOp, Message, NewEvent,
    OnExhausted, OnRefusal, OnTimeout, Poll, ReadEvents, Require, Responses, Retry, Scan, ShardOp,
    Statement, Unused, When, WithoutOutput, not_null,
};

/// What a branch does before and after the decision, as requests and definitions write it.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum WrittenKind {
    /// Prepares and votes; then commits or aborts as decided.
    Prepare,
    /// Is done before the decision, and undone if the transaction aborts.
    Step,
    /// Is done after the decision to commit, and repeated until it succeeds.
    Deliver,
    /// Waits for a time or a signal before the decision.
    Wait,
}

impl WrittenKind {
    fn of(branch: &Branch) -> Option<Self> {
        match branch.kind {
            _ if branch.wait => Some(Self::Wait),
            Some(BranchKind::Prepare) => Some(Self::Prepare),
            Some(BranchKind::Step) => Some(Self::Step),
            Some(BranchKind::Deliver) => Some(Self::Deliver),
            None => None,
        }
    }

    fn kind(self) -> BranchKind {
        match self {
            Self::Prepare => BranchKind::Prepare,
            Self::Step | Self::Wait => BranchKind::Step,
            Self::Deliver => BranchKind::Deliver,
        }
    }
}

fn is_false(flag: &bool) -> bool {
    !flag
}

/// Defines [`Branch`], and the forms in which it is read and written, from one list of fields.
///
/// Programs match on all variants of [`BranchKind`], so it cannot have one for waits. `kind: wait`
/// therefore stands for two fields, which no attribute of serde can express. So does `keys`, for
/// the same reason. The fields before it are not in the list, to keep their order.
macro_rules! branch {
    ($($(#[doc = $doc:literal])* $(#[serde($($how:tt)*)])* pub $field:ident: $type:ty,)*) => {
        /// The part of a transaction that one resource carries out, or a wait.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct Branch {
            /// The name of the branch, unique in the transaction.
            pub name: String,
            /// The name of the configured resource; empty for a wait without `undo`.
            pub resource: String,
            /// What the branch does before and after the decision; `prepare` if absent. A wait is a
            /// step.
            pub kind: Option<BranchKind>,
            /// Whether the step is a wait, which is written as `kind: wait`. See [`Branch::wait`].
            pub wait: bool,
            /// The branches that run before this one. If absent, a step runs after the step
            /// before it in the list, a branch that prepares after all steps, and a delivery after
            /// none. A delivery also waits until the databases have committed, unless this is `[]`.
            pub after: Option<Vec<String>>,
            /// The statements, for a database.
            pub sql: Option<Vec<Statement>>,
            /// The operations on single keys, for a shard.
            pub keys: Option<Vec<KeyOp>>,
            /// The scans, for a shard, each with the number of `keys` that run before it. They are
            /// written among `keys`. See [`Branch::add_scan`].
            pub scans: Vec<(usize, Scan)>,
            $($(#[doc = $doc])* pub $field: $type,)*
        }

        /// The part of a transaction that one resource carries out, or a wait.
        #[derive(Deserialize)]
        #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
        #[serde(deny_unknown_fields, expecting = "struct Branch")]
        pub(crate) struct Read {
            /// The name of the branch, unique in the transaction.
            name: String,
            /// The name of the configured resource. A wait needs one only for its `undo`.
            #[serde(default, deserialize_with = "text")]
            #[cfg_attr(feature = "openapi", schema(nullable = false))]
            resource: Option<String>,
            /// What the branch does before and after the decision; `prepare` if absent.
            #[serde(default)]
            kind: Option<WrittenKind>,
            /// The branches that run before this one. If absent, a step runs after the step
            /// before it in the list, a branch that prepares after all steps, and a delivery after
            /// none. A delivery also waits until the databases have committed, unless this is `[]`.
            #[serde(default, deserialize_with = "not_null")]
            after: Option<Vec<String>>,
            /// The statements, for a database.
            #[serde(default)]
            sql: Option<Vec<Statement>>,
            /// The operations on keys, for a shard.
            #[serde(default)]
            keys: Option<Vec<ShardOp>>,
            $($(#[doc = $doc])* $(#[serde($($how)*)])* $field: $type,)*
            /// What happens when the step has used up its retries. Only in a saga's definition,
            /// which stores it in `defaults.steps`.
            #[serde(default)]
            on_exhausted: Option<OnExhausted>,
            /// How many of the step's calls may be made. Only in a saga's definition, which returns
            /// it in `defaults.steps`.
            #[serde(default)]
            limit: Option<crate::StepLimit>,
        }

        #[derive(Serialize)]
        struct Written<'a> {
            name: &'a str,
            #[serde(skip_serializing_if = "Option::is_none")]
            resource: Option<&'a str>,
            #[serde(skip_serializing_if = "Option::is_none")]
            kind: Option<WrittenKind>,
            #[serde(skip_serializing_if = "Option::is_none")]
            after: &'a Option<Vec<String>>,
            #[serde(skip_serializing_if = "Option::is_none")]
            sql: &'a Option<Vec<Statement>>,
            #[serde(skip_serializing_if = "Option::is_none")]
            keys: Option<Vec<ShardOp>>,
            $($(#[serde($($how)*)])* $field: &'a $type,)*
        }

        impl<'de> Deserialize<'de> for BranchWithOptions {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let Read {
                    name, resource, kind, after, sql, keys, on_exhausted, limit, $($field,)*
                } = Read::deserialize(from)?;
                let wait = kind == Some(WrittenKind::Wait);
                let resource = resource.or_else(|| wait.then(String::new));
                let resource = resource.ok_or_else(|| D::Error::missing_field("resource"))?;
                let (kind, (keys, scans)) = (kind.map(WrittenKind::kind), apart(keys));
                let branch =
                    Branch { name, resource, kind, wait, after, sql, keys, scans, $($field,)* };
                Ok(Self { branch, options: crate::StepOptions { on_exhausted, limit } })
            }
        }

        impl Serialize for Branch {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                let Self { name, resource, wait, after, sql, $($field,)* .. } = self;
                let resource = (!wait || !resource.is_empty()).then_some(resource.as_str());
                let (kind, keys) = (WrittenKind::of(self), self.shard_ops());
                Written { name, resource, kind, after, sql, keys, $($field,)* }.serialize(to)
            }
        }
    };
}

/// A branch as a saga's definition may write it.
pub(crate) struct BranchWithOptions {
    pub(crate) branch: Branch,
    pub(crate) options: crate::StepOptions,
}

impl<'de> Deserialize<'de> for Branch {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let BranchWithOptions { branch, options } = BranchWithOptions::deserialize(from)?;
        let option = match options {
            crate::StepOptions { on_exhausted: Some(_), .. } => "on_exhausted",
            crate::StepOptions { limit: Some(_), .. } => "limit",
            crate::StepOptions { on_exhausted: None, limit: None } => return Ok(branch),
        };
        Err(D::Error::custom(format!(
            "only a saga's definition can have `{option}`: remove it, or store a saga"
        )))
    }
}

/// The fields `keys` and `scans` of a branch.
fn apart(ops: Option<Vec<ShardOp>>) -> (Option<Vec<KeyOp>>, Vec<(usize, Scan)>) {
    let Some(ops) = ops else { return (None, Vec::new()) };
    let (mut keys, mut scans) = (Vec::with_capacity(ops.len()), Vec::new());
    for op in ops {
        match op {
            ShardOp::Key(op) => keys.push(op),
            ShardOp::Scan(scan) => scans.push((keys.len(), scan)),
        }
    }
    (Some(keys), scans)
}

impl Branch {
    /// Adds a scan, which runs after the operations that the branch has so far.
    pub fn add_scan(&mut self, scan: Scan) {
        self.scans.push((self.keys.get_or_insert_default().len(), scan));
    }

    /// `keys` and `scans` in the order in which they run; `None` if the branch has neither.
    pub fn shard_ops(&self) -> Option<Vec<ShardOp>> {
        if self.keys.is_none() && self.scans.is_empty() {
            return None;
        }
        let mut ops: Vec<_> = self.keys.iter().flatten().cloned().map(ShardOp::Key).collect();
        let mut scans: Vec<_> = self.scans.iter().collect();
        scans.sort_by_key(|(before, _)| *before);
        let keys = ops.len();
        for (earlier, (before, scan)) in scans.into_iter().enumerate() {
            ops.insert(keys.min(*before) + earlier, ShardOp::Scan(scan.clone()));
        }
        Some(ops)
    }
}

fn text<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    String::deserialize(from).map(Some)
}

// The fingerprint of a request is made from these fields, in this order.
branch! {
    /// The events to append, for the event store: at most 1000. They can be for several streams. A
    /// string in their data that is nothing but `{{branch.field}}` or `{{input.field}}` becomes the
    /// value itself.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub events: Option<Vec<NewEvent>>,
    /// How the stream of the events must be, if they are all for one. For several streams, use
    /// `checks`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub expect: Option<Expect>,
    /// What must be true of the event store until the transaction is decided, also of streams that
    /// get no event: at most 1000 checks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<EventCheck>,
    /// The events to read, for the event store; without those that this branch appends. Outside of
    /// a snapshot, no other such event is appended until the transaction ends.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub read: Option<ReadEvents>,
    /// Refuses the branch (`fenced_off`) if its resource has seen a newer token of this lock.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub fence: Option<Fence>,
    /// The isolation level, for a database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<Isolation>,
    /// The time limit of each statement; the resource's setting if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement_timeout_ms: Option<u64>,
    /// The time limit for each lock; the resource's setting if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_timeout_ms: Option<u64>,
    /// The call or the statements of a step or delivery.
    #[serde(default, rename = "do", skip_serializing_if = "Option::is_none")]
    pub act: Option<Call>,
    /// The call or the statements that undo the step if the transaction aborts. A wait's `undo` is
    /// delivered once for each signal that the transaction will not use.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub undo: Option<Call>,
    /// The call that makes a reservation (kind `prepare`).
    #[serde(default, rename = "try", skip_serializing_if = "Option::is_none")]
    pub attempt: Option<Call>,
    /// The call that makes the reservation final.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub confirm: Option<Call>,
    /// The call that gives the reservation back.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub cancel: Option<Call>,
    /// The CloudEvent that a delivery sends, instead of `do`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<Message>,
    /// Retries of the step, reservation or delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// Retries of `undo`, `confirm` and `cancel`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo_retry: Option<Retry>,
    /// Whether 404 or 410 as the answer to `undo` or `cancel` means that there is nothing to undo.
    #[serde(default, skip_serializing_if = "is_false")]
    pub absent_is_undone: bool,
    /// Deliveries with the same key to the same resource arrive in the order of their decisions.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub order_key: Option<String>,
    /// How hard the branch is to undo: a hint for `handfast saga lint`. It changes nothing in a
    /// run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compensation: Option<Compensation>,
    /// An expression in CEL. If it is false when the branch's turn comes, the branch is skipped.
    #[serde(default, rename = "if", deserialize_with = "not_null")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_if: Option<String>,
    /// What must be true when the branch's turn comes, unless it is skipped. Otherwise the
    /// transaction aborts (`require_failed`).
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub require: Option<Require>,
    /// How long a wait lasts, or a delivery is delayed, from its turn on.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
    /// When a wait ends, or a delivery leaves: a time in RFC 3339 with its zone, or a template.
    /// With `signal`, it is the timeout.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// The name of the signal that ends a wait. Its data is the output of the branch.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub signal: Option<String>,
    /// How long a wait waits for its signal, from its turn on.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub within_ms: Option<u64>,
    /// What happens if the signal does not come in time; `abort` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_timeout: Option<OnTimeout>,
    /// Lets the service of a step answer 202, and report its result by `:reply` within this time.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub reply_within_ms: Option<u64>,
    /// Makes this step the point of no return. Once it may have been done, nothing aborts the
    /// transaction: this step and later ones are retried until they succeed.
    #[serde(default, skip_serializing_if = "is_false")]
    pub no_return: bool,
    /// What the service's responses to `do`, `try` or `message` mean. Other calls have `responses`
    /// of their own.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub responses: Option<Responses>,
    /// How the result of a step is fetched, once its service has answered that it is in progress.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub poll: Option<Box<Poll>>,
    /// What happens if `undo` needs the step's output, and that never came; `wait` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub without_output: Option<WithoutOutput>,
    /// `delay_ms` with a unit, such as `2h`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub delay: Option<String>,
    /// `within_ms` with a unit, such as `3d`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub within: Option<String>,
    /// `reply_within_ms` with a unit, such as `10m`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub reply_within: Option<String>,
    /// `statement_timeout_ms` with a unit, such as `30s`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub statement_timeout: Option<String>,
    /// `lock_timeout_ms` with a unit, such as `5s`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub lock_timeout: Option<String>,
    /// An expression in CEL that gives a list of at most 2000 items. The calls of the step,
    /// reservation or delivery are made once for each, and can use `item` and `index`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub for_each: Option<String>,
    /// How many items of `for_each` are called at once, from 1 to 64; 1 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_once: Option<u32>,
    /// What happens if the service refuses the step or reservation; `abort` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_refusal: Option<OnRefusal>,
    /// After which decision a delivery is made; `committed` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<When>,
    /// The names of up to 16 signals, the first of which ends the wait. The output of the branch is
    /// `{"signal": NAME, "data": DATA}`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub signals: Option<Vec<String>>,
    /// An expression in CEL over `signal`, `data` and `input`. The wait ignores signals for which
    /// it is false.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub accept: Option<String>,
    /// What happens to a signal that no wait takes, and that has no `undo`. If absent, it waits for
    /// an operator, unless its sender gets an error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unused: Option<Unused>,
    /// An expression in CEL over `signal`, `data` and `input` that gives a signal's id, such as
    /// `data.charge`. Signals with the same id are the same. A wait with an `undo` needs it.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}
