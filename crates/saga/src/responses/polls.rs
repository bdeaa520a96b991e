//! What the response to the do of a step with `poll` means. A 2xx says only that the service has
//! taken the call, so the poll's rules judge it as they judge the response to a poll.

use super::{Match, Meaning, Response, Rule, matching};

/// The meaning of the response to a do.
#[derive(Debug)]
pub enum FirstResponse<'a> {
    /// The service has begun a job, which is polled.
    BeginsPolling,
    /// It means what this match says, or else what it usually means.
    Other(Option<Match<'a>>),
}

/// `found` is what the do's `own` rules and those of its resource say. `input` is JSON.
pub fn first_response<'a>(
    found: Option<Match<'a>>,
    own: &[Rule<'a>],
    of_poll: &[Rule<'a>],
    response: &dyn Response,
    input: &str,
) -> FirstResponse<'a> {
    use FirstResponse::{BeginsPolling, Other};
    let (is_accepted, is_2xx) = (response.status() == 202, response.status() / 100 == 2);
    match &found {
        Some(Match::Rule(rule)) if rule.meaning == Meaning::Refused => return Other(found),
        // The step itself says that 202 is not the end, whatever a default says.
        _ if is_accepted => {}
        // Such as 409 for "exists already": the job of an earlier attempt may still fail.
        Some(Match::Rule(rule)) if rule.meaning == Meaning::Done && !is_2xx => {
            return BeginsPolling;
        }
        Some(Match::Rule(rule) | Match::Failed(rule, _)) if rule.meaning != Meaning::Done => {
            return Other(found);
        }
        _ if !is_2xx => return Other(found),
        _ => {}
    }
    let is_own_rule = matches!(&found, Some(Match::Rule(rule)) if own.contains(rule));
    match matching(of_poll, response, input) {
        Some(Match::Rule(rule)) if rule.meaning == Meaning::Refused => {
            Other(Some(Match::Rule(rule)))
        }
        _ if is_accepted => BeginsPolling,
        Some(Match::Rule(rule)) if rule.meaning == Meaning::Done => match found {
            Some(Match::Failed(..) | Match::Unconfirmed(_)) => Other(found),
            Some(Match::Rule(_)) | None => Other(Some(Match::Rule(rule))),
        },
        // The response does not describe a job, and the step says that it is a result.
        Some(Match::Failed(..)) | None if is_own_rule => Other(found),
        _ => BeginsPolling,
    }
}
