//! What the response to the do of a step with `poll` means. A 2xx says only that the service has
//! taken the call, so the poll's rules judge it as they judge the response to a poll.

use super::{Match, Meaning, Response, Rule, has_field_of, matching};
use crate::guesses::evidence::Evidence;

/// The meaning of the response to a do.
#[derive(Debug)]
pub enum FirstResponse<'a> {
    /// The service has begun a job, which is polled.
    BeginsPolling,
    /// It means what this match says, or else what it usually means.
    Other(Option<Match<'a>>),
}

/// How a step's poll judges responses.
#[derive(Debug)]
pub struct PollRules<'a> {
    /// The rules in `poll.responses`.
    pub rules: Vec<Rule<'a>>,
    /// Whether the poll goes to the `Location` of the first response.
    pub needs_location: bool,
}

/// What the poll's rules say about the response to the do. Its status means something else than
/// that of a poll, and it may not describe the job at all. So a rule such as `done: [200]` or
/// `refused: ["status != 200"]` must not end a job that has only begun.
fn judged_by_poll<'a>(
    rules: &[Rule<'a>],
    can_poll: bool,
    response: &dyn Response,
    input: &str,
) -> Option<Match<'a>> {
    matching(rules, response, input).filter(|found| {
        let Match::Rule(rule) = found else { return true };
        let evidence = Evidence::of(*rule, response, input);
        match rule.meaning {
            // A service that has the result at once names no address to poll.
            Meaning::Done => evidence.has_field || !can_poll,
            Meaning::Refused => evidence.has_field || !can_poll && !evidence.has_status,
            Meaning::InProgress | Meaning::Retry => true,
        }
    })
}

/// `found` is what the do's `own` rules and those of its resource say. `input` is JSON.
pub fn first_response<'a>(
    found: Option<Match<'a>>,
    own: &[Rule<'a>],
    poll: &PollRules<'a>,
    response: &dyn Response,
    input: &str,
) -> FirstResponse<'a> {
    use FirstResponse::{BeginsPolling, Other};
    let (is_accepted, is_2xx) = (response.status() == 202, response.status() / 100 == 2);
    let has = |header: &str| response.headers().contains_key(header);
    let can_poll = !poll.needs_location || has("location") || has("operation-location");
    let by_poll = judged_by_poll(&poll.rules, can_poll, response, input);
    let poll_says = |meaning| matches!(&by_poll, Some(Match::Rule(it)) if it.meaning == meaning);
    let (is_done, is_refused) = (poll_says(Meaning::Done), poll_says(Meaning::Refused));
    let is_redirect = response.status() == 303 && has("location");
    match &found {
        Some(Match::Rule(rule)) if rule.meaning == Meaning::Refused => return Other(found),
        // The job may still run, so only a poll is trusted with its end, if there can be one.
        _ if is_accepted && is_refused && !can_poll => return Other(by_poll),
        // The step itself says that 202 is not the end, whatever a default says.
        _ if is_accepted => return BeginsPolling,
        // RFC 9110, section 15.4.4: the call was taken, and its `Location` tells how it went.
        None | Some(Match::Failed(..)) if is_redirect => return BeginsPolling,
        // Such as 409 for "exists already": the job of an earlier attempt may still fail.
        Some(Match::Rule(rule)) if rule.meaning == Meaning::Done && !is_2xx => {
            return if is_done { Other(found) } else { BeginsPolling };
        }
        Some(Match::Rule(rule) | Match::Failed(rule, _)) if rule.meaning != Meaning::Done => {
            return Other(found);
        }
        _ if !is_2xx => return Other(found),
        _ => {}
    }
    // A condition such as `body.ok` also holds for a job that is only taken.
    let is_result = matches!(&found, Some(Match::Rule(rule))
        if own.contains(rule) && !(can_poll && rule.defines_success()));
    let is_in_doubt = matches!(found, Some(Match::Failed(..) | Match::Unconfirmed(_)));
    match by_poll {
        _ if is_done && is_in_doubt => Other(found),
        _ if is_done || is_refused => Other(by_poll),
        Some(Match::Rule(_)) => BeginsPolling,
        // The response does not describe a job, and the step says that it is a result.
        _ if is_result && !has_field_of(&poll.rules, response) => Other(found),
        _ => BeginsPolling,
    }
}
