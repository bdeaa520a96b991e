//! Names the streams and consumer groups in which a subscription keeps its state, and recognises
//! them again, so that users' groups cannot take these names. A subscription is a rule in the
//! settings by which the node reacts to messages.
//!
//! These names and pauses are stored, so they cannot change.

use handfast_wire::GroupRetry;

/// How the streams of all held messages begin. No subscription to the event store sees them.
const HELD_PREFIX: &str = "handfast-held:";
/// Users cannot create a group with `~` in its name.
const SPARE_SUFFIX: &str = "~moving";
/// The first and the longest pause between attempts.
const PAUSES_MS: (u64, u64) = (200, 51_200);

/// The streams and groups of the subscription with this name.
#[derive(Clone, Copy)]
pub struct SubscriptionStore<'a>(pub &'a str);

impl SubscriptionStore<'_> {
    /// How the stream ends that has the parts of a long held message.
    pub const PARTS_SUFFIX: &'static str = ":parts";

    /// How the streams of its held messages begin.
    pub fn held_prefix(self) -> String {
        format!("{HELD_PREFIX}{}:", self.0)
    }

    /// The key by which an operator retries or skips all its messages that may have run before a
    /// loss. No stream has this name.
    pub fn lost_key(self) -> String {
        self.held_prefix() + "lost"
    }

    /// The group that keeps its position while its own group is replaced.
    pub fn spare_group(self) -> String {
        format!("{}{SPARE_SUFFIX}", self.0)
    }

    /// The spare group of release 0.3.0. A user's group can have this name.
    pub fn legacy_spare_group(self) -> String {
        format!("{}:moving", self.0)
    }

    /// The retry settings of a subscription's group.
    pub fn group_retry(attempts: u32) -> GroupRetry {
        let (first_ms, cap_ms) = PAUSES_MS;
        GroupRetry { attempts, first_ms, cap_ms, ..GroupRetry::default() }
    }

    /// Tells the group of a subscription from one that a user made for other workers.
    pub fn is_subscription_retry(retry: &GroupRetry) -> bool {
        (retry.first_ms, retry.cap_ms) == PAUSES_MS
    }

    /// Whether the stream has the held messages of a subscription.
    pub fn is_held_stream(stream: &str) -> bool {
        stream.starts_with(HELD_PREFIX)
    }

    /// Rejects the name of a stream for held messages.
    pub fn check_user_stream(stream: &str) -> Result<(), String> {
        if Self::is_held_stream(stream) {
            return Err(format!("streams that begin with `{HELD_PREFIX}` are the node's own"));
        }
        Ok(())
    }

    /// Rejects the name of a spare group.
    pub fn check_user_group(group: &str) -> Result<(), String> {
        if group.ends_with(SPARE_SUFFIX) {
            return Err(format!("names that end with `{SPARE_SUFFIX}` are the node's own"));
        }
        Ok(())
    }

    /// The name of the subscription to which a group or its spare belongs.
    pub fn without_spare_suffix(group: &str) -> &str {
        group.strip_suffix(SPARE_SUFFIX).unwrap_or(group)
    }
}
