//! How calls are retried, and durations with units.

use serde::{Deserialize, Deserializer, Serialize, de::Error};

use super::whole_ms;

/// How calls are retried. Absent fields have these defaults; functions in workers have others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Retry {
    /// The maximum number of attempts with an unknown result. After them, the transaction of a step
    /// or reservation aborts (default 5). An undo, confirm, cancel or delivery is stuck, and
    /// Handfast continues to retry it slowly (default 15).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempts: Option<u32>,
    /// The time limit for all attempts. Default 30 s for a step or reservation, and no limit for
    /// others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub within_ms: Option<u64>,
    /// The wait after the first attempt; it doubles after each. Default 500.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_ms: Option<u64>,
    /// The longest wait. Default 10 s for a step or reservation, and 5 min for others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cap_ms: Option<u64>,
    /// The time limit for one call. Default 10 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub call_ms: Option<u64>,
}

impl Retry {
    /// These values, and those of `others` where they have none.
    pub fn over(self, others: Self) -> Self {
        Self {
            attempts: self.attempts.or(others.attempts),
            within_ms: self.within_ms.or(others.within_ms),
            first_ms: self.first_ms.or(others.first_ms),
            cap_ms: self.cap_ms.or(others.cap_ms),
            call_ms: self.call_ms.or(others.call_ms),
        }
    }
}

/// How calls are retried. Absent fields have these defaults; functions in workers have others.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, expecting = "struct Retry")]
pub(crate) struct WithUnits {
    /// The maximum number of attempts with an unknown result. After them, the transaction of a step
    /// or reservation aborts (default 5). An undo, confirm, cancel or delivery is stuck, and
    /// Handfast continues to retry it slowly (default 15).
    attempts: Option<u32>,
    /// The time limit for all attempts. Default 30 s for a step or reservation, and no limit for
    /// others.
    within_ms: Option<u64>,
    /// The wait after the first attempt; it doubles after each. Default 500.
    first_ms: Option<u64>,
    /// The longest wait. Default 10 s for a step or reservation, and 5 min for others.
    cap_ms: Option<u64>,
    /// The time limit for one call. Default 10 s.
    call_ms: Option<u64>,
    /// `within_ms` with a unit, such as `2m`.
    within: Option<String>,
    /// `first_ms` with a unit.
    first: Option<String>,
    /// `cap_ms` with a unit.
    cap: Option<String>,
    /// `call_ms` with a unit.
    call: Option<String>,
}

impl<'de> Deserialize<'de> for Retry {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let read = WithUnits::deserialize(from)?;
        let ms = |field: &str, text: Option<String>, ms: Option<u64>| {
            let why = match (text, ms) {
                (None, ms) => return Ok(ms),
                (Some(_), Some(_)) => format!("is given together with `{field}_ms`"),
                (Some(text), None) if text.contains("{{") => {
                    "cannot come from the input: retries are the same in every run".into()
                }
                (Some(text), None) => match duration_ms(&text) {
                    Ok(ms) => return Ok(Some(ms)),
                    Err(why) => why.into(),
                },
            };
            Err(D::Error::custom(format!("`{field}` {why}")))
        };
        Ok(Self {
            attempts: read.attempts,
            within_ms: ms("within", read.within, read.within_ms)?,
            first_ms: ms("first", read.first, read.first_ms)?,
            cap_ms: ms("cap", read.cap, read.cap_ms)?,
            call_ms: ms("call", read.call, read.call_ms)?,
        })
    }
}

/// Reads a duration with units, such as `1h30m`.
///
/// # Errors
/// The end of a sentence about the text.
#[doc(hidden)]
pub fn duration_ms(text: &str) -> Result<u64, &'static str> {
    // The library reads `10M` as ten months.
    let duration = humantime::parse_duration(text.trim()).ok().filter(|_| !text.contains('M'));
    duration.map(whole_ms).ok_or("is no duration with a unit, such as 500ms, 30s, 10m, 2h or 3d")
}
