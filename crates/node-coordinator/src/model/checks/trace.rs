//! Reads the W3C Trace Context (`traceparent` and `tracestate`) of the request or message that
//! begins a transaction. The context is stored with the plan and sent with the transaction's calls,
//! so that they appear in the caller's trace. It comes from outside, so an invalid part is dropped
//! and never fails the request.

use http::HeaderMap;

/// The maximum length of `tracestate`. The standard asks everybody to pass on at least this much.
const STATE_BYTES_MAX: usize = 512;

/// The trace context of a request, as it is passed on. As the standard requires, unknown parts are
/// left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Trace {
    /// The `traceparent`; empty if there is none.
    pub parent: String,
    /// The `tracestate`; empty if there is none, and always if there is no parent.
    pub state: String,
}

impl Trace {
    /// Reads the headers of a request.
    pub fn of(headers: &HeaderMap) -> Self {
        let texts = |name| headers.get_all(name).iter().map(|text| text.to_str().unwrap_or("\n"));
        let mut parents = texts("traceparent");
        let (Some(parent), None) = (parents.next(), parents.next()) else { return Self::default() };
        // Several headers form one list.
        Self::of_texts(Some(parent), Some(&texts("tracestate").collect::<Vec<_>>().join(",")))
    }

    /// Reads the context of a message.
    pub fn of_texts(traceparent: Option<&str>, tracestate: Option<&str>) -> Self {
        let with = |parent| Self { parent, state: checked_state(tracestate.unwrap_or_default()) };
        traceparent.and_then(checked_parent).map(with).unwrap_or_default()
    }
}

/// Checks a `traceparent`. Of a later version, only the parts that this version knows are kept.
fn checked_parent(text: &str) -> Option<String> {
    let parts: Vec<&str> = text.trim().split('-').collect();
    let is_hex = |part: &str, length: usize| {
        part.len() == length && part.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
    };
    let is_set = |part: &str| part.bytes().any(|b| b != b'0');
    let &[version, trace, parent, flags, ref more @ ..] = &parts[..] else { return None };
    let is_known = match version {
        "00" => more.is_empty(),
        "ff" => false,
        _ => is_hex(version, 2),
    };
    let is_good = is_hex(trace, 32) && is_hex(parent, 16) && is_hex(flags, 2);
    if !is_known || !is_good || !is_set(trace) || !is_set(parent) {
        return None;
    }
    let flags = match version {
        "00" => flags,
        // The other flags of a later version may mean anything.
        _ if u8::from_str_radix(flags, 16).is_ok_and(|flags| flags & 1 == 1) => "01",
        _ => "00",
    };
    Some(format!("00-{trace}-{parent}-{flags}"))
}

/// Checks a `tracestate`. If it is too long, entries are left out at the end, where the oldest are.
fn checked_state(text: &str) -> String {
    let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    let mut state = String::new();
    for entry in entries {
        let is_good = entry.contains('=') && entry.bytes().all(|b| matches!(b, b' '..=b'~'));
        if !is_good {
            return String::new();
        }
        if state.len() + 1 + entry.len() > STATE_BYTES_MAX {
            break;
        }
        if !state.is_empty() {
            state.push(',');
        }
        state += entry;
    }
    state
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    const IDS: &str = "0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331";

    fn trace(headers: &[(&'static str, &str)]) -> Trace {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_str(value).unwrap());
        }
        Trace::of(&map)
    }

    #[test]
    fn a_later_version_is_passed_on_as_the_one_that_is_known() {
        for (sent, wanted) in [
            (format!("00-{IDS}-01"), format!("00-{IDS}-01")),
            (format!("00-{IDS}-03"), format!("00-{IDS}-03")),
            (format!("01-{IDS}-09"), format!("00-{IDS}-01")),
            (format!("cc-{IDS}-08-what-the-future-holds"), format!("00-{IDS}-00")),
            (format!("00-{IDS}-01-more"), String::new()),
            (format!("ff-{IDS}-01"), String::new()),
            (format!("0-{IDS}-01"), String::new()),
            (format!("00-{}-01", IDS.to_uppercase()), String::new()),
            (format!("00-{}-b7ad6b7169203331-01", "0".repeat(32)), String::new()),
            ("nonsense".into(), String::new()),
        ] {
            assert_eq!(trace(&[("traceparent", &sent)]).parent, wanted, "{sent}");
        }
        let parent = format!("00-{IDS}-01");
        assert_eq!(trace(&[("traceparent", &parent), ("traceparent", &parent)]), Trace::default());
    }

    #[test]
    fn the_state_goes_with_the_parent_only() {
        let parent = format!("00-{IDS}-01");
        let with = |states: &[&str]| {
            let states = states.iter().map(|state| ("tracestate", *state));
            trace(&[("traceparent", &*parent)].into_iter().chain(states).collect::<Vec<_>>()).state
        };
        assert_eq!(with(&["congo=t61, rojo=1", "last=x"]), "congo=t61,rojo=1,last=x");
        assert_eq!(with(&["congo"]), "");
        assert_eq!(trace(&[("tracestate", "congo=t61")]), Trace::default());
        let long = format!("a={},b={},c=3", "x".repeat(250), "y".repeat(300));
        assert_eq!(with(&[&long]), format!("a={}", "x".repeat(250)));
    }
}
