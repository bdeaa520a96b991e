//! Reads server-sent events, as the HTML standard defines them.

use std::mem;

use bytes::{Buf as _, Bytes};

/// Most bytes of a message. An event with its names and its data is shorter.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The lines before an empty one.
#[derive(Debug, Default, PartialEq)]
pub struct Message {
    /// Empty if absent.
    pub id: Vec<u8>,
    /// Empty if absent.
    pub event: Vec<u8>,
    /// The `data` lines, each with a line feed at its end.
    pub data: Vec<u8>,
}

/// Makes messages from bytes, however these are split.
#[derive(Default)]
pub struct Messages {
    line: Vec<u8>,
    /// Whether the last line has ended with CR. An LF after it belongs to the same end.
    after_cr: bool,
    message: Message,
}

/// A message has more than [`MESSAGE_BYTES_MAX`] bytes.
pub struct TooLong;

impl Messages {
    /// Takes bytes until a message is complete, or all are taken.
    pub fn next(&mut self, bytes: &mut Bytes) -> Result<Option<Message>, TooLong> {
        while !bytes.is_empty() {
            if mem::take(&mut self.after_cr) && bytes[0] == b'\n' {
                bytes.advance(1);
                continue;
            }
            let end = bytes.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
            self.line.extend_from_slice(&bytes.split_to(end.unwrap_or(bytes.len())));
            if self.line.len() + self.message.data.len() > MESSAGE_BYTES_MAX {
                return Err(TooLong);
            }
            if end.is_some() {
                self.after_cr = bytes.get_u8() == b'\r';
                if self.line.is_empty() && self.message != Message::default() {
                    return Ok(Some(mem::take(&mut self.message)));
                }
                self.end_line();
            }
        }
        Ok(None)
    }

    fn end_line(&mut self) {
        let Self { line, message, .. } = self;
        let colon = line.iter().position(|byte| *byte == b':').unwrap_or(line.len());
        let (field, value) = line.split_at(colon);
        let value = value.strip_prefix(b":").unwrap_or(value);
        let value = value.strip_prefix(b" ").unwrap_or(value);
        match field {
            b"id" => message.id = value.to_vec(),
            b"event" => message.event = value.to_vec(),
            b"data" => {
                message.data.extend_from_slice(value);
                message.data.push(b'\n');
            }
            // Comments begin with a colon, so their field is empty.
            _ => {}
        }
        line.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages in a text that arrives in pieces of so many bytes.
    fn read(text: &str, piece: usize) -> Vec<[String; 3]> {
        let (mut messages, mut found) = (Messages::default(), Vec::new());
        for piece in text.as_bytes().chunks(piece) {
            let mut bytes = Bytes::copy_from_slice(piece);
            while let Some(Message { id, event, data }) = messages.next(&mut bytes).ok().unwrap() {
                found.push([id, event, data].map(|part| String::from_utf8(part).unwrap()));
            }
        }
        found
    }

    #[test]
    fn messages_are_read_however_they_are_written_and_split() {
        let text = ": hello\n\nid: 7\ndata: {\"a\":\ndata:1}\n\n\nid:8\nretry: 5\n\n\
                    event: problem\ndata:  é\ndata\n\nid: 9\ndata: unfinished\n";
        let expected = [["7", "", "{\"a\":\n1}\n"], ["8", "", ""], ["", "problem", " é\n\n"]];
        for end in ["\n", "\r\n", "\r"] {
            let text = text.replace('\n', end);
            for piece in 1..=text.len() {
                assert_eq!(read(&text, piece), expected, "{end:?}, {piece}");
            }
        }
    }

    #[test]
    fn a_message_without_an_end_is_refused() {
        let mut messages = Messages::default();
        let mut line = Bytes::from(vec![b'x'; MESSAGE_BYTES_MAX]);
        assert!(matches!(messages.next(&mut line), Ok(None)));
        assert!(messages.next(&mut Bytes::from_static(b"x")).is_err());
    }
}
