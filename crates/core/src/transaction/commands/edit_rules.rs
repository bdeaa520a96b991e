//! Lets an edit replace the conditions, the time or the list of a branch that is stuck because they
//! cannot be evaluated.
//!
//! The command `Edit` and its record have only calls, so the new rules are stored among the headers
//! of the first call, under names that HTTP does not allow. Applying the record moves them into the
//! plan.

use alloc::{
    format,
    string::{String, ToString},
};

use crate::{
    plan::Calls,
    rules::{ForEach, Require, Rules, Time},
    transaction::{Fate, KnownBranch},
};

/// The beginning of the header names that carry rules.
const PREFIX: &str = ":rules.";

impl KnownBranch {
    /// Whether it is stuck because of its conditions or its time, so that it was never called.
    /// `rules` are its rules.
    pub fn is_stuck_at_rules(&self, rules: &Rules) -> bool {
        let has_passed =
            self.course.as_ref().is_some_and(|it| it.is_reached || it.period.is_some());
        matches!(self.fate, Fate::Stuck(_)) && rules.is_checked() && !has_passed
    }
}

impl Calls {
    /// These calls, for an edit that also gives the branch the conditions and the time of `rules`.
    pub fn with_rules(mut self, rules: &Rules) -> Self {
        let (until, after_ms) = match &rules.time {
            Some(Time::Until(time)) => (Some(time.clone()), None),
            Some(Time::AfterMs(ms)) => (None, Some(ms.to_string())),
            None => (None, None),
        };
        let require = rules.require.as_ref();
        for (name, value) in [
            ("if", rules.only_if.clone()),
            ("require", require.map(|require| require.that.clone())),
            ("reason", require.and_then(|require| require.reason.clone())),
            ("until", until),
            ("after_ms", after_ms),
            ("for_each", rules.for_each.as_ref().map(|for_each| for_each.list.clone())),
        ] {
            self.act.headers.extend(value.map(|value| (format!("{PREFIX}{name}"), value)));
        }
        self
    }

    /// Removes what [`Calls::with_rules`] has added, and returns the rules that replace `before`.
    pub fn take_rules(&mut self, before: &Rules) -> Option<Rules> {
        if !self.has_rules() {
            return None;
        }
        let field = |field: &str| -> Option<String> {
            let mut headers = self.act.headers.iter();
            Some(headers.find(|(name, _)| name.strip_prefix(PREFIX) == Some(field))?.1.clone())
        };
        let after_ms = field("after_ms").and_then(|ms| ms.parse().ok()).map(Time::AfterMs);
        let rules = Rules {
            only_if: field("if"),
            require: field("require").map(|that| Require { that, reason: field("reason") }),
            time: field("until").map(Time::Until).or(after_ms),
            for_each: before
                .for_each
                .clone()
                .map(|old| ForEach::new(field("for_each").unwrap_or(old.list), old.at_once)),
            ..before.clone()
        };
        self.act.headers.retain(|(name, _)| !name.starts_with(PREFIX));
        Some(rules)
    }

    /// Whether [`Calls::with_rules`] has added rules to these calls.
    pub(crate) fn has_rules(&self) -> bool {
        self.act.headers.iter().any(|(name, _)| name.starts_with(PREFIX))
    }
}
