//! Subjects, names and headers. NATS has a protocol of lines, so text must not break one.

use std::fmt::Write as _;

use async_nats::{HeaderMap, HeaderName, HeaderValue, Message};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::{Failure, Incoming, Outgoing, text_of};

const ID: &str = "Nats-Msg-Id";
const KEY: &str = "Handfast-Key";
const CONTENT_TYPE: &str = "Content-Type";
/// What is encoded in an id or a key. The ends of a header lose their spaces.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');
/// The server closes a connection that sends a line of 4 KiB.
const LONGEST_SUBJECT: usize = 255;

pub(super) fn check_subject(subject: &str, with_wildcards: bool) -> Result<(), Failure> {
    let is_word = |word: &str| {
        let is_wildcard = word == "*" || word == ">";
        let has_gap = word.contains(|c: char| c.is_whitespace() || c.is_control());
        !word.is_empty() && !has_gap && (with_wildcards || !is_wildcard)
    };
    let rule = if subject.len() > LONGEST_SUBJECT {
        "a subject has at most 255 bytes"
    } else if subject.starts_with('$') || subject.starts_with("_INBOX.") {
        "subjects that begin with `$` or `_INBOX.` belong to the server"
    } else if !subject.split('.').all(is_word) || subject.split('.').rev().skip(1).any(|w| w == ">")
    {
        "a subject is words between dots, without spaces; `*` and a last `>` are only for reading"
    } else {
        return Ok(());
    };
    let shown: String = subject.chars().take(LONGEST_SUBJECT).collect();
    Err(Failure::Refused(format!("{shown:?} is not allowed: {rule}")))
}

/// Whether a subject fits a filter with wildcards.
pub(super) fn fits(subject: &str, filter: &str) -> bool {
    let mut words = subject.split('.');
    for wanted in filter.split('.') {
        match words.next() {
            Some(_) if wanted == ">" => return true,
            Some(word) if wanted == "*" || wanted == word => {}
            _ => return false,
        }
    }
    words.next().is_none()
}

/// A text as the name of a stream or consumer, which is part of subjects and of paths.
pub(super) fn as_name(text: &str) -> String {
    text.bytes().fold(String::new(), |mut name, byte| {
        match byte.is_ascii_alphanumeric() || b"-_".contains(&byte) {
            true => name.push(byte.into()),
            // Writing to a string cannot fail.
            false => drop(write!(name, "~{byte:02X}")),
        }
        name
    })
}

/// As the binding of CloudEvents for NATS writes it.
pub(super) fn attribute_value(value: &str) -> String {
    const WITH_QUOTES: &AsciiSet = &ENCODED.add(b'"');
    utf8_percent_encode(value, WITH_QUOTES).to_string()
}

pub(super) fn headers(message: &Outgoing) -> Result<HeaderMap, Failure> {
    let mut headers = HeaderMap::new();
    let mut add = |name: &str, value: &str| {
        let both = name.parse::<HeaderName>().ok().zip(value.parse::<HeaderValue>().ok());
        let bad = || format!("the header {name:?} has a bad name, or a line break in its value");
        let (name, value) = both.ok_or_else(|| Failure::Refused(bad()))?;
        headers.append(name, value);
        Ok(())
    };
    let encoded = |text| utf8_percent_encode(text, ENCODED).to_string();
    if !message.id.is_empty() {
        // An id counts for a whole stream, which would drop a message to another of its subjects.
        add(ID, &format!("{}@{}", encoded(&message.id), message.to))?;
    }
    if let Some(key) = &message.key {
        add(KEY, &encoded(key))?;
    }
    if !message.content_type.is_empty() {
        add(CONTENT_TYPE, &message.content_type)?;
    }
    for (name, value) in &message.headers {
        // One of them, `Nats-Rollup`, deletes the messages of a stream.
        if name.to_ascii_lowercase().starts_with("nats-") {
            return Err(Failure::Refused(format!("the header {name:?} belongs to the server")));
        }
        add(name, value)?;
    }
    Ok(headers)
}

pub(super) fn incoming(message: Message) -> Incoming {
    let place = message.reply.as_deref().and_then(place);
    let properties = vec![("subject".into(), message.subject.to_string())];
    let mut incoming = Incoming { place, properties, body: message.payload, ..Incoming::default() };
    let decoded = |text: &str| text_of(&percent_decode_str(text).collect::<Vec<_>>());
    let ours = format!("@{}", message.subject);
    for (name, values) in message.headers.iter().flat_map(HeaderMap::iter) {
        let name = name.to_string();
        for value in values.iter().map(HeaderValue::as_str) {
            if name == ID {
                incoming.id = Some(value.strip_suffix(&ours).map_or_else(|| value.into(), decoded));
            } else if name == KEY {
                incoming.key = Some(decoded(value));
            } else if name.eq_ignore_ascii_case(CONTENT_TYPE) {
                incoming.content_type = Some(value.into());
            } else {
                incoming.headers.push((name.clone(), value.into()));
            }
        }
    }
    // They come in no order, and every delivery must look the same.
    incoming.headers.sort_by(|(one, _), (other, _)| one.cmp(other));
    incoming
}

/// Stream, number and time, from the subject of the acknowledgement. The time is needed because a
/// stream that is made again counts from 1.
fn place(reply: &str) -> Option<String> {
    let words: Vec<&str> = reply.strip_prefix("$JS.ACK.")?.split('.').collect();
    // The longer form begins with a domain and an account.
    match words.get(if words.len() > 7 { 2 } else { 0 }..)? {
        [stream, _, _, number, _, time, ..] => Some(format!("{stream}/{number}/{time}")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_are_checked_and_matched() {
        for bad in
            ["", "a..b", "a b", "a\r\nPUB", "$JS.API.INFO", "_INBOX.a", ">.a", &"a".repeat(256)]
        {
            assert!(check_subject(bad, true).is_err(), "{bad}");
        }
        for pattern in ["a.*", "a.>", "*.b"] {
            assert!(check_subject(pattern, true).is_ok() && check_subject(pattern, false).is_err());
            assert!(fits("a.b", pattern) && !fits("a", pattern), "{pattern}");
        }
        assert!(fits("a.b.c", "a.>") && !fits("a.b.c", "a.*") && !fits("a.b", "a.c"));
        assert_eq!(as_name("a.b~c-1"), "a~2Eb~7Ec-1");
    }

    #[test]
    fn both_forms_of_an_acknowledgement_give_the_place() {
        for reply in ["$JS.ACK.s.c.2.7.9.1234.0", "$JS.ACK._.acc.s.c.3.7.11.1234.5.x"] {
            assert_eq!(place(reply).as_deref(), Some("s/7/1234"));
        }
        assert_eq!(place("$JS.ACK.s.c"), None);
    }

    #[test]
    fn any_id_and_key_come_back() {
        let (letters, mut seed) = ("a2 %@\r\n\t:é".chars().collect::<Vec<_>>(), 1_u64);
        let mut letter = || {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            letters[usize::try_from(seed >> 40).unwrap() % letters.len()]
        };
        for _ in 0..1000 {
            let [id, key] = [(); 2].map(|()| (0..6).map(|_| letter()).collect::<String>());
            let sent = Outgoing { to: "a".into(), id, key: Some(key), ..Outgoing::default() };
            let got = incoming(Message {
                subject: "a".into(),
                reply: None,
                payload: sent.body.clone(),
                headers: Some(headers(&sent).unwrap()),
                status: None,
                description: None,
                length: 0,
            });
            assert_eq!((got.id, got.key), (Some(sent.id), sent.key));
        }
    }
}
