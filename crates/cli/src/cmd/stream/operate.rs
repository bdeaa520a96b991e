//! `handfast stream retain`, `retention`, `reset-fence` and `reset-clock`.

use std::time::Duration;

use handfast_client::{
    Error, Handfast,
    wire::{RemoveRetention, ResetClock, ResetFence, RetentionRule, RetentionRules},
};

use crate::{
    args::Retain,
    cmd::confirm,
    exit::Failure,
    output::{Output, clean, span, table, utc},
};

pub async fn retain(hf: &Handfast, retain: Retain, output: &Output) -> Result<(), Failure> {
    let Retain { stream, prefix, max_age, max_count, remove, destroy, .. } = retain;
    let max_age_ms = max_age.map(|age| age.as_millis().try_into().unwrap_or(u64::MAX));
    let rule = RetentionRule { stream, prefix, max_age_ms, max_count };
    let plan = async { Ok((&rule, describe(&rule, remove))) };
    if !confirm::proceeds(destroy.confirm, plan, output).await? {
        return Ok(());
    }
    let hf = hf.because(&destroy.reason);
    let changed = match remove {
        true => {
            let RetentionRule { stream, prefix, .. } = rule;
            hf.remove_retention(&RemoveRetention { stream, prefix }).await
        }
        false => hf.set_retention(&rule).await,
    };
    output.data(&changed.map_err(|error| failed(error, "the rule was changed"))?, rules);
    Ok(())
}

/// The effect of setting or removing a rule.
fn describe(rule: &RetentionRule, remove: bool) -> String {
    let streams = match (&rule.stream, rule.prefix.as_deref().unwrap_or_default()) {
        (Some(stream), _) => format!("the stream {stream}"),
        (None, "") => "ALL streams".into(),
        (None, prefix) => format!("the streams {prefix}*"),
    };
    let age = rule.max_age_ms.map(|ms| format!("older than {}", span(ms)));
    let count = rule.max_count.map(|count| format!("not among the newest {count}"));
    match Vec::from_iter(age.into_iter().chain(count)).join(" or ") {
        _ if remove => format!("remove the rule for {streams}, so that broader rules apply"),
        limits if limits.is_empty() => format!("keep all events of {streams}"),
        limits => format!("delete the events of {streams} that are {limits}, now and in future"),
    }
}

pub fn rules(RetentionRules { rules }: &RetentionRules) -> String {
    if rules.is_empty() {
        return "no retention rules: all events are kept".into();
    }
    let row = |RetentionRule { stream, prefix, max_age_ms, max_count }: &RetentionRule| {
        let streams = match stream {
            Some(stream) => stream.clone(),
            None => format!("{}*", prefix.as_deref().unwrap_or_default()),
        };
        let age = max_age_ms.map(|ms| humantime::format_duration(Duration::from_millis(ms)));
        let limits = [age.map(|age| age.to_string()), max_count.map(|count| count.to_string())];
        [streams]
            .into_iter()
            .chain(limits.map(|limit| limit.unwrap_or("-".into())))
            .collect::<Vec<_>>()
    };
    table(&["STREAMS", "MAX AGE", "MAX COUNT"], &rules.iter().map(row).collect::<Vec<_>>())
}

pub async fn reset_fence(
    hf: &Handfast,
    reset: &ResetFence,
    output: &Output,
) -> Result<(), Failure> {
    let fence =
        hf.reset_fence(reset).await.map_err(|error| failed(error, "the fence was reset"))?;
    output.data(&fence, |fence| {
        format!("tokens of {} pass from {} on", clean(&fence.lock), fence.token)
    });
    Ok(())
}

pub async fn reset_clock(
    hf: &Handfast,
    reset: &ResetClock,
    output: &Output,
) -> Result<(), Failure> {
    let clock =
        hf.reset_clock(reset).await.map_err(|error| failed(error, "the clock was reset"))?;
    output.data(&clock, |clock| match clock.was_ahead_ms {
        0 => format!("the clock was not ahead; it is {}", utc(clock.at_ms)),
        ahead_ms => format!("the clock was {} ahead; it is {}", span(ahead_ms), utc(clock.at_ms)),
    });
    Ok(())
}

fn failed(error: Error, whether: &str) -> Failure {
    Failure::of_change(error, whether, "the same command")
}
