//! Finds subscriptions that would read their own output, directly or through others, and so pass a
//! message around for ever. It runs when the configuration is loaded.
//!
//! Appending and publishing keep a message's type. So there is a loop if one type passes the
//! filters of all subscriptions in a cycle.

use super::{Action, Subscription};

/// The key and the fault of each subscription that would read what it writes.
pub(super) fn find(all: &[Subscription]) -> Vec<(String, String)> {
    let named = all.iter().flat_map(|one| &one.types).map(String::as_str);
    // The empty type stands for all that no subscription names.
    let mut types: Vec<&str> = named.chain([""]).collect();
    types.sort_unstable();
    types.dedup();
    let fault = |one: &Subscription| {
        let circle = types.iter().find_map(|kind| circle(all, one, kind))?;
        let field = if matches!(one.action, Action::Append { .. }) { "append" } else { "to" };
        let why = format!(
            "the subscription could read what it writes ({}): change `from` or `types` to \
             exclude its own output",
            circle.join(" → ")
        );
        Some((format!("subscriptions.{}.{field}", one.name), why))
    };
    all.iter().filter_map(fault).collect()
}

/// The names of the subscriptions through which a message of this type comes back to `first`.
fn circle<'a>(
    all: &'a [Subscription],
    first: &'a Subscription,
    kind: &str,
) -> Option<Vec<&'a str>> {
    let passes = |one: &Subscription| one.types.is_empty() || one.types.iter().any(|it| it == kind);
    if !passes(first) {
        return None;
    }
    let mut unseen: Vec<_> = all.iter().filter(|one| passes(one)).collect();
    let mut open = vec![(first, vec![first.name.as_str()])];
    while let Some((last, path)) = open.pop() {
        for next in unseen.extract_if(.., |next| feeds(last, next)) {
            let path = [&path[..], &[next.name.as_str()]].concat();
            if next.name == first.name {
                return Some(path);
            }
            open.push((next, path));
        }
    }
    None
}

/// Whether `reader` may read what `writer` writes.
fn feeds(writer: &Subscription, reader: &Subscription) -> bool {
    let (broker, template) = match &writer.action {
        Action::Append { stream } => (None, stream),
        Action::Publish { broker, to } => (Some(broker), to),
        Action::Run { .. } | Action::Signal { .. } => return false,
    };
    let (fixed, is_open) = super::fixed_prefix(template);
    let is_within = match broker {
        None => fixed.starts_with(&reader.from),
        Some(_) => fixed == reader.from,
    };
    broker == reader.broker.as_ref() && (is_within || is_open && reader.from.starts_with(&fixed))
}
