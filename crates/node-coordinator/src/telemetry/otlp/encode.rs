//! Encodes spans as the protobuf messages of `opentelemetry.proto.collector.trace.v1`, which a
//! collector expects. Only one kind of request is needed, so it is written by hand, without a
//! protobuf library. The literal numbers in this file are the field numbers of that schema.

/// Longer names and values are cut, so that a batch has a known largest size.
const TEXT_BYTES_MAX: usize = 256;

/// The place of a span in its trace.
#[derive(Clone, Copy)]
pub(crate) struct Ids {
    pub(crate) trace: u128,
    pub(crate) span: u64,
    pub(crate) parent: Option<u64>,
}

/// OpenTelemetry's `SpanKind`: the role of a span in a call.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Internal = 1,
    Server = 2,
    Client = 3,
    Producer = 4,
}

/// A span in encoded form. Each method appends fields to its bytes.
pub(crate) struct Span(Vec<u8>);

impl Span {
    /// `state` is the `tracestate`; empty for none.
    pub(crate) fn new(ids: Ids, state: &str, name: &str, kind: Kind) -> Self {
        let mut out = Vec::with_capacity(384);
        bytes(&mut out, 1, &ids.trace.to_be_bytes());
        bytes(&mut out, 2, &ids.span.to_be_bytes());
        if !state.is_empty() {
            bytes(&mut out, 3, state.as_bytes());
        }
        if let Some(parent) = ids.parent {
            bytes(&mut out, 4, &parent.to_be_bytes());
        }
        bytes(&mut out, 5, truncated(name));
        number(&mut out, 6, kind as u64);
        Self(out)
    }

    /// Sets begin and end, in ns since 1970.
    pub(crate) fn times(&mut self, begin: u64, end: u64) {
        for (field, time) in [(7, begin), (8, end.max(begin))] {
            self.0.push(field << 3 | 1);
            self.0.extend(time.to_le_bytes());
        }
    }

    pub(crate) fn text(&mut self, key: &str, value: &str) {
        nested(&mut self.0, 9, |out| attribute(out, key, value));
    }

    pub(crate) fn number(&mut self, key: &str, value: u32) {
        nested(&mut self.0, 9, |out| {
            bytes(out, 1, truncated(key));
            nested(out, 2, |out| number(out, 3, value.into()));
        });
    }

    /// Sets the status "error", and `error.type`.
    pub(crate) fn fail(&mut self, code: &str) {
        self.text("error.type", code);
        nested(&mut self.0, 15, |out| number(out, 3, 2));
    }
}

/// A `Resource`.
pub(super) fn resource<'a>(attributes: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<u8> {
    let mut out = Vec::new();
    attributes.for_each(|(key, value)| nested(&mut out, 1, |out| attribute(out, key, value)));
    out
}

/// An `ExportTraceServiceRequest`, with one resource and one scope.
pub(super) fn request(resource: &[u8], spans: &[Span]) -> Vec<u8> {
    let mut out = Vec::new();
    nested(&mut out, 1, |out| {
        bytes(out, 1, resource);
        nested(out, 2, |out| {
            nested(out, 1, |out| {
                bytes(out, 1, b"handfast");
                bytes(out, 2, env!("CARGO_PKG_VERSION").as_bytes());
            });
            spans.iter().for_each(|span| bytes(out, 2, &span.0));
        });
    });
    out
}

/// `partial_success.rejected_spans` of an answer. Encoders write it first, if it is not 0.
pub(super) fn rejected(answer: &[u8]) -> Option<u64> {
    let (_length, rest) = read_varint(answer.strip_prefix(&[1 << 3 | 2])?)?;
    Some(read_varint(rest.strip_prefix(&[1 << 3])?)?.0)
}

fn truncated(text: &str) -> &[u8] {
    &text.as_bytes()[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

fn attribute(out: &mut Vec<u8>, key: &str, value: &str) {
    bytes(out, 1, truncated(key));
    nested(out, 2, |out| bytes(out, 1, truncated(value)));
}

fn number(out: &mut Vec<u8>, field: u8, value: u64) {
    out.push(field << 3);
    varint(out, value);
}

fn bytes(out: &mut Vec<u8>, field: u8, value: &[u8]) {
    out.push(field << 3 | 2);
    varint(out, value.len() as u64);
    out.extend_from_slice(value);
}

/// Writes a message in place, and then moves its length before it.
fn nested(out: &mut Vec<u8>, field: u8, write: impl FnOnce(&mut Vec<u8>)) {
    out.push(field << 3 | 2);
    let start = out.len();
    write(out);
    let end = out.len();
    varint(out, (end - start) as u64);
    let width = out.len() - end;
    out[start..].rotate_right(width);
}

fn varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn read_varint(from: &[u8]) -> Option<(u64, &[u8])> {
    let (digits, rest) = from.split_at(from.iter().take(10).position(|byte| *byte < 0x80)? + 1);
    Some((digits.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_lengths_of_every_width_are_read_back() {
        let mut seed = 1_u64;
        for shift in (0..64).cycle().take(512) {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let count = seed >> shift;
            let message = vec![b'x'; (seed >> 49 >> (shift % 16)) as usize];
            let mut answer = Vec::new();
            nested(&mut answer, 1, |out| {
                number(out, 1, count);
                bytes(out, 2, &message);
            });
            let (length, rest) = read_varint(&answer[1..]).unwrap();
            assert_eq!((length, rejected(&answer)), (rest.len() as u64, Some(count)));
            assert_eq!(rejected(&answer[..3]), None);
        }
        assert_eq!(rejected(&[0x0a, 0x03, 0x08, 0x96, 0x01]), Some(150));
    }

    #[test]
    fn a_text_is_cut_between_characters() {
        assert_eq!(truncated(&"€".repeat(100)), "€".repeat(85).as_bytes());
    }
}
