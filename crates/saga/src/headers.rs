//! The headers that a user gives a message for a broker.

use std::collections::BTreeSet;

use handfast_wire::MessageFormat;

const HEADERS_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 200;
/// What the node or a broker sets or obeys, and the beginnings of such names.
const OWN: [&str; 6] = ["idempotency-key", "message-id", "traceparent", "tracestate", "cc", "bcc"];
const OWN_PREFIXES: [&str; 2] = ["handfast-", "nats-"];
/// The attributes of a CloudEvent that the node writes.
const ATTRIBUTES: [&str; 8] =
    ["specversion", "id", "source", "type", "subject", "time", "correlationid", "causationid"];

/// Checks the names of the headers of a message in this format.
///
/// # Errors
/// What is wrong with the first bad one.
pub fn check_header_names<'a>(
    names: impl IntoIterator<Item = &'a String>,
    format: MessageFormat,
) -> Result<(), String> {
    let (is_in_name, mut seen) =
        (|c: char| c.is_ascii_graphic() && !":{}".contains(c), BTreeSet::new());
    for name in names {
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_in_name) {
            let rule = "visible ASCII characters, without `:` and braces";
            return Err(format!("the name of a header has 1 to {NAME_BYTES_MAX} {rule}: {name:?}"));
        } else if is_own(&name.to_ascii_lowercase(), format) {
            return Err(format!("the node or the broker sets the header `{name}`"));
        } else if !seen.insert(name.to_ascii_lowercase()) {
            return Err(format!("the header `{name}` is there twice"));
        } else if seen.len() > HEADERS_MAX {
            return Err(format!("a message has at most {HEADERS_MAX} headers"));
        }
    }
    Ok(())
}

fn is_own(name: &str, format: MessageFormat) -> bool {
    let attribute = name.strip_prefix("ce-").or(name.strip_prefix("ce_"));
    OWN.contains(&name)
        || OWN_PREFIXES.iter().any(|own| name.starts_with(own))
        || (format == MessageFormat::Structured && name == "content-type")
        || (format == MessageFormat::Binary && attribute.is_some_and(|it| ATTRIBUTES.contains(&it)))
}
