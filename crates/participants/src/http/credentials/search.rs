//! Finds a credential in a text, however it is encoded or escaped.

use std::ops::Range;

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD as BASE64};

use super::{CREDENTIAL_BYTES_MIN, Credential, FRAGMENT_BYTES_MIN, TextKind};

/// How often a text may have been escaped, as in a URL in HTML in JSON.
const ESCAPINGS_MAX: usize = 3;
/// The length of the pieces by which a pattern is looked up.
const PIECE_BYTES: usize = 4;
/// In a value, a shorter credential could be there by chance.
const IN_VALUE_BYTES_MIN: usize = 8;
/// The same for a credential of letters only, such as `password`.
const WORD_BYTES_MIN: usize = 12;
/// HTML's names for the characters that credentials may have.
const ENTITIES: [(&str, char); 16] = [
    ("amp", '&'),
    ("apos", '\''),
    ("colon", ':'),
    ("commat", '@'),
    ("dollar", '$'),
    ("equals", '='),
    ("excl", '!'),
    ("gt", '>'),
    ("lowbar", '_'),
    ("lt", '<'),
    ("num", '#'),
    ("percnt", '%'),
    ("period", '.'),
    ("plus", '+'),
    ("quot", '"'),
    ("sol", '/'),
];

type Piece = [u8; PIECE_BYTES];

/// Adds the places of credentials in a text to a list.
type Search<'a> = dyn Fn(&[u8], &mut Vec<Range<usize>>) + 'a;

/// One encoding of a credential. Upper and lower case count as the same.
pub(super) struct Pattern {
    bytes: Vec<u8>,
    /// All pieces of `bytes` with their offsets, sorted.
    pieces: Vec<(u32, usize)>,
    /// How many of the bytes in a row are hidden in an error.
    error_bytes_min: usize,
    /// The last kind of text in which it is hidden.
    last_kind: TextKind,
}

impl Pattern {
    pub(super) fn all_of(credential: &Credential) -> Vec<Self> {
        let (Credential::Certain(text) | Credential::Possible(text) | Credential::Name(text)) =
            credential;
        let (text, is_certain) = (text.trim(), matches!(credential, Credential::Certain(_)));
        if text.len() < CREDENTIAL_BYTES_MIN {
            return Vec::new();
        }
        let is_word = text.bytes().all(|byte| byte.is_ascii_alphabetic());
        let is_long = text.len() >= if is_word { WORD_BYTES_MIN } else { IN_VALUE_BYTES_MIN };
        let last_kind = match credential {
            Credential::Certain(_) if is_long => TextKind::Value,
            Credential::Name(_) => TextKind::Error,
            _ => TextKind::Refusal,
        };
        let pattern = |bytes: Vec<u8>| {
            let mut pieces = Vec::from_iter(bytes.array_windows().map(key).zip(0..));
            pieces.sort_unstable();
            let fragment = if is_certain { FRAGMENT_BYTES_MIN } else { usize::MAX };
            let error_bytes_min = fragment.min(bytes.len());
            Self { bytes, pieces, error_bytes_min, last_kind }
        };
        encodings(text).into_iter().map(pattern).collect()
    }

    /// Adds the places of the pattern in a text. It looks only at as many pieces of the text as are
    /// needed to meet each place once, so a long credential costs almost nothing.
    pub(super) fn find(&self, text: &[u8], kind: TextKind, places: &mut Vec<Range<usize>>) {
        let bytes_min = match kind {
            _ if kind > self.last_kind => return,
            TextKind::Error | TextKind::Refusal => self.error_bytes_min,
            TextKind::Value => self.bytes.len(),
        };
        let step = bytes_min - PIECE_BYTES + 1;
        let is_same = |(ours, theirs): &(&u8, &u8)| **ours == theirs.to_ascii_lowercase();
        let (mut at, mut found_until) = (step - 1, 0);
        while let Some(piece) = text.get(at..).and_then(<[u8]>::first_chunk).map(key) {
            let first = self.pieces.partition_point(|(other, _)| *other < piece);
            for (_, offset) in self.pieces[first..].iter().take_while(|(it, _)| *it == piece) {
                let (ours, theirs) = (self.bytes.split_at(*offset), text.split_at(at));
                let before = ours.0.iter().rev().zip(theirs.0.iter().rev()).take_while(is_same);
                let after = ours.1.iter().zip(theirs.1).take_while(is_same);
                let place = at - before.count()..at + after.count();
                // A long place is met several times.
                let is_known = place.end == found_until
                    && places.last().is_some_and(|last| last.start <= place.start);
                if place.len() >= bytes_min && !is_known {
                    found_until = place.end;
                    places.push(place);
                }
            }
            at += step;
        }
    }
}

fn key(piece: &Piece) -> u32 {
    u32::from_le_bytes(piece.map(|byte| byte.to_ascii_lowercase()))
}

/// The ways to write a credential that undoing escapes does not reveal, in lower case.
fn encodings(text: &str) -> Vec<Vec<u8>> {
    let hex = text.bytes().map(|byte| format!("{byte:02x}")).collect();
    // A form has `+` for a space.
    let mut all = vec![text.into(), text.replace(' ', "+"), text.replace('+', " "), hex];
    all.push(text.trim_end_matches('=').into());
    all.push(BASE64.encode(text));
    // Within a longer text, it begins at one of three places of base64's groups. The characters at
    // its ends also depend on the bytes around it.
    for before in 0..3_usize {
        let encoded = BASE64.encode([&[0; 2][..before], text.as_bytes()].concat());
        all.push(encoded[(before * 4).div_ceil(3)..(before + text.len()) * 4 / 3].into());
    }
    let for_urls = all[5..].iter().map(|it: &String| it.replace('+', "-").replace('/', "_"));
    let mut all = Vec::from_iter(all.iter().cloned().chain(for_urls).map(String::into_bytes));
    // What looks like an escape in the credential itself is undone together with real escapes.
    let undone = |bytes: &Vec<u8>| Some(Unescaped::of(bytes)?.bytes);
    all.extend(std::iter::successors(undone(&text.into()), undone).take(ESCAPINGS_MAX));
    let mut different = Vec::new();
    for bytes in all.iter().map(|bytes| bytes.to_ascii_lowercase()) {
        if bytes.len() >= CREDENTIAL_BYTES_MIN && !different.contains(&bytes) {
            different.push(bytes);
        }
    }
    different
}

/// Searches a text, and the texts that result from undoing its escapes. All places are in `text`.
pub(super) fn through_escapes(text: &[u8], search: &Search<'_>) -> Vec<Range<usize>> {
    search_to_depth(text, search, ESCAPINGS_MAX)
}

fn search_to_depth(text: &[u8], search: &Search<'_>, depth: usize) -> Vec<Range<usize>> {
    let mut places = Vec::new();
    search(text, &mut places);
    if let Some(plain) = (depth > 0).then(|| Unescaped::of(text)).flatten() {
        let inner = search_to_depth(&plain.bytes, search, depth - 1).into_iter();
        places.extend(inner.map(|it| plain.in_source(it.start)..plain.in_source(it.end)));
    }
    places
}

/// A text whose escapes of JSON, URLs and HTML are undone once.
#[derive(Default)]
struct Unescaped {
    bytes: Vec<u8>,
    /// Where each escape ends: in `bytes`, and in the source.
    ends: Vec<(usize, usize)>,
}

impl Unescaped {
    /// `None` if the text has no escape.
    fn of(text: &[u8]) -> Option<Self> {
        let (mut plain, mut copied, mut at) = (Self::default(), 0, 0);
        while let Some(next) = text[at..].iter().position(|it| matches!(it, b'\\' | b'%' | b'&')) {
            at += next;
            let Some((meaning, length)) = escape(&text[at..]) else {
                at += 1;
                continue;
            };
            plain.bytes.extend_from_slice(&text[copied..at]);
            match meaning {
                Escaped::Byte(byte) => plain.bytes.push(byte),
                Escaped::Char(it) => plain.bytes.extend(it.encode_utf8(&mut [0; 4]).bytes()),
            }
            at += length;
            copied = at;
            plain.ends.push((plain.bytes.len(), at));
        }
        plain.ends.first()?;
        plain.bytes.extend_from_slice(&text[copied..]);
        Some(plain)
    }

    fn in_source(&self, at: usize) -> usize {
        let escapes_before = self.ends.partition_point(|(end, _)| *end <= at);
        self.ends[..escapes_before].last().map_or(at, |(end, in_source)| in_source + at - end)
    }
}

/// What an escape stands for.
enum Escaped {
    Byte(u8),
    Char(char),
}

/// The meaning and the length of the escape at the start of a text.
fn escape(text: &[u8]) -> Option<(Escaped, usize)> {
    let number = |digits: &[u8], radix| {
        let add = |sum: u32, digit: &u8| Some(sum * radix + char::from(*digit).to_digit(radix)?);
        digits.iter().try_fold(0, add)
    };
    let byte = |digits: &[u8]| Some(Escaped::Byte(number(digits, 16)?.try_into().ok()?));
    let letter = |digits: &[u8], radix| char::from_u32(number(digits, radix)?).map(Escaped::Char);
    match text {
        [b'%', ..] => Some((byte(text.get(1..3)?)?, 3)),
        [b'\\', b'x', ..] => Some((byte(text.get(2..4)?)?, 4)),
        [b'\\', b'u', ..] => Some((letter(text.get(2..6)?, 16)?, 6)),
        [b'\\', it, ..] if it.is_ascii_punctuation() => Some((Escaped::Byte(*it), 2)),
        [b'&', rest @ ..] => {
            // So few digits cannot overflow.
            let name = &rest[..rest.iter().take(9).position(|it| *it == b';')?];
            let meaning = match name {
                [b'#', b'x' | b'X', digits @ ..] => letter(digits, 16)?,
                [b'#', digits @ ..] => letter(digits, 10)?,
                _ => Escaped::Char(ENTITIES.iter().find(|(it, _)| it.as_bytes() == name)?.1),
            };
            Some((meaning, name.len() + 2))
        }
        _ => None,
    }
}
