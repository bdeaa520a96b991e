//! Values in XML and HTML.

use super::{BodyValue, Syntax, Unfit, is_word_like};

const CDATA: &[u8] = b"<![CDATA[";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    BetweenTags,
    InTag,
    /// After this quote.
    InAttribute(u8),
    InComment,
    InCdata,
    /// In a CDATA section that holds a document of its own, as SOAP often has.
    InEmbeddedMarkup,
    /// In a script or style of HTML, where entities are not read.
    InScript,
}

pub(super) struct Markup {
    is_html: bool,
    position: Position,
    /// The position after the current tag.
    after_tag: Position,
}

impl Markup {
    pub(super) fn new(is_html: bool) -> Self {
        Self { is_html, position: Position::BetweenTags, after_tag: Position::BetweenTags }
    }

    fn is_script(&self, tag: &[u8]) -> bool {
        let is =
            |name: &[u8]| tag.get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name));
        self.is_html && (is(b"script") || is(b"style"))
    }

    fn escaped(&self, text: &str) -> String {
        let is_in_attribute = matches!(self.position, Position::InAttribute(_));
        let mut escaped = String::with_capacity(text.len());
        for letter in text.chars() {
            match letter {
                '&' => escaped += "&amp;",
                '<' => escaped += "&lt;",
                '>' => escaped += "&gt;",
                '"' => escaped += "&quot;",
                '\'' => escaped += "&#39;",
                // A parser would replace these by a line feed or a space.
                '\r' => escaped += "&#13;",
                '\n' if is_in_attribute => escaped += "&#10;",
                '\t' if is_in_attribute => escaped += "&#9;",
                _ => escaped.push(letter),
            }
        }
        escaped
    }
}

impl Syntax for Markup {
    fn read(&mut self, literal: &str) {
        use Position::{
            BetweenTags, InAttribute, InCdata, InComment, InEmbeddedMarkup, InScript, InTag,
        };
        let mut rest = literal.as_bytes();
        loop {
            (self.position, rest) = match (self.position, rest) {
                (_, []) => return,
                (BetweenTags, _) if rest.starts_with(CDATA) && !self.is_html => {
                    let content = &rest[CDATA.len()..];
                    let is_markup = content.trim_ascii_start().starts_with(b"<");
                    (if is_markup { InEmbeddedMarkup } else { InCdata }, content)
                }
                (BetweenTags, [b'<', b'!', b'-', b'-', rest @ ..]) => (InComment, rest),
                (BetweenTags, [b'<', b' ' | b'0'..=b'9', rest @ ..]) => (BetweenTags, rest),
                (BetweenTags, [b'<', tag @ ..]) => {
                    self.after_tag = if self.is_script(tag) { InScript } else { BetweenTags };
                    (InTag, tag)
                }
                (InScript, [b'<', b'/', tag @ ..]) if self.is_script(tag) => (BetweenTags, tag),
                (InTag, [b'>', rest @ ..]) => (self.after_tag, rest),
                (InTag, [quote @ (b'"' | b'\''), rest @ ..]) => (InAttribute(*quote), rest),
                (InAttribute(quote), [byte, rest @ ..]) if *byte == quote => (InTag, rest),
                (InComment, [b'-', b'-', b'>', rest @ ..])
                | (InCdata | InEmbeddedMarkup, [b']', b']', b'>', rest @ ..]) => {
                    (BetweenTags, rest)
                }
                (same, [_, rest @ ..]) => (same, rest),
            };
        }
    }

    fn write(&mut self, value: BodyValue<'_>, _: &str) -> Result<String, Unfit> {
        let text = value.text();
        let is_illegal = |c| c < ' ' && !"\t\n\r".contains(c) || "\u{fffe}\u{ffff}".contains(c);
        match self.position {
            _ if !self.is_html && text.contains(is_illegal) => {
                Err("a text with a control character, which XML cannot hold")
            }
            Position::InTag if !is_word_like(text, "._-:") => {
                Err("more than a name, and stands in a tag: put quotes around an attribute")
            }
            Position::InScript if !is_word_like(text, " ._-@") => {
                Err("a text with punctuation, and stands in a script or style: put it into an \
                     attribute")
            }
            // No `]]>` can arise if each `]` is the last character of its section.
            Position::InCdata => {
                Ok(text.replace(']', "]]]><![CDATA[").replace('\r', "]]>&#13;<![CDATA["))
            }
            _ => Ok(self.escaped(text)),
        }
    }
}
