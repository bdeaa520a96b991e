//! Finds what parsers accept silently, although it changes the meaning.

use std::{borrow::Cow, collections::BTreeSet};

use granit_parser::{Event, Parser, ScalarStyle, StructureStyle};

/// The number of digits that every number keeps.
const DIGITS_KEPT: usize = 15;
/// How many keys of an object are compared one by one.
const FEW_KEYS: usize = 16;

/// Finds an object with the same key twice, of which the last would win, or a number that would be
/// rounded. `text` must be well-formed JSON. Returns the position in bytes, and a description.
pub fn passed_over(text: &str) -> Option<(usize, String)> {
    scan(text, is_kept)
}

/// Whether nothing is [passed over](passed_over), no amount such as `10.50` loses its scale, and no
/// whole number becomes a floating-point number, which a reader of integers would refuse.
pub fn is_kept_as_written(text: &str) -> bool {
    let is_kept_with_scale = |number: &str| {
        if !number.contains(['.', 'e', 'E']) {
            return has_64_bits(number);
        }
        is_kept(number)
            && !(number.contains('.') && number.ends_with('0') && !number.ends_with(".0"))
    };
    scan(text, is_kept_with_scale).is_none()
}

/// As [`passed_over`], for keys only.
pub fn key_twice(text: &str) -> Option<(usize, String)> {
    scan(text, |_| true)
}

pub(super) fn scan(text: &str, is_kept: fn(&str) -> bool) -> Option<(usize, String)> {
    let bytes = text.as_bytes();
    // Keys and numbers need these.
    bytes.iter().find(|byte| matches!(byte, b'0'..=b'9' | b':'))?;
    let mut open = OpenObjects::new();
    let mut at = 0;
    while let Some(byte) = bytes.get(at) {
        let begin = at;
        at += 1;
        match byte {
            b'{' => open.begin(),
            b'}' => open.end(),
            b'"' => {
                let has_escape;
                (at, has_escape) = end_of_text(bytes, at);
                let is_key = bytes[at..].trim_ascii_start().first() == Some(&b':');
                if is_key && let Some(key) = open.add(unquoted(&text[begin..at], has_escape)) {
                    return Some((begin, format!("the key `{key}` is there twice")));
                }
            }
            b'-' | b'0'..=b'9' => {
                let is_more =
                    |byte: &&u8| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E');
                at += bytes[at..].iter().take_while(is_more).count();
                let number = &text[begin..at];
                if !is_kept(number) {
                    let why = format!("{number} has more digits than a number keeps");
                    return Some((begin, format!("{why}: write it as a text, in quotes")));
                }
            }
            _ => {}
        }
    }
    None
}

/// The keys of the objects that are open. Most objects are small, and so allocate nothing.
struct OpenObjects<'a> {
    /// The first [`FEW_KEYS`] of each.
    few: Vec<Cow<'a, str>>,
    /// For each: where its keys begin in `few`, and its further keys.
    objects: Vec<(usize, BTreeSet<Cow<'a, str>>)>,
}

impl<'a> OpenObjects<'a> {
    fn new() -> Self {
        Self { few: Vec::with_capacity(FEW_KEYS), objects: Vec::new() }
    }

    fn begin(&mut self) {
        self.objects.push((self.few.len(), BTreeSet::new()));
    }

    fn end(&mut self) {
        self.few.truncate(self.objects.pop().map_or(0, |(first, _)| first));
    }

    /// Adds a key to the innermost object. Returns it if it is there already.
    fn add(&mut self, key: Cow<'a, str>) -> Option<Cow<'a, str>> {
        let (first, further) = self.objects.last_mut()?;
        match &self.few[*first..] {
            few if few.contains(&key) => Some(key),
            few if few.len() == FEW_KEYS => further.replace(key),
            _ => {
                self.few.push(key);
                None
            }
        }
    }
}

/// The end of a string that began before `at`: the position after its closing quote. And whether it
/// has an escape.
fn end_of_text(bytes: &[u8], mut at: usize) -> (usize, bool) {
    let mut has_escape = false;
    let plain_length = |rest: &[u8]| rest.iter().position(|byte| matches!(byte, b'"' | b'\\'));
    while let Some(length) = bytes.get(at..).and_then(plain_length) {
        if bytes[at + length] == b'"' {
            return (at + length + 1, has_escape);
        }
        (at, has_escape) = (at + length + 2, true);
    }
    (bytes.len(), has_escape)
}

fn unquoted(quoted: &str, has_escape: bool) -> Cow<'_, str> {
    match has_escape {
        true => serde_json::from_str(quoted).unwrap_or_default(),
        false => Cow::Borrowed(&quoted[1..quoted.len() - 1]),
    }
}

/// Puts quotes around the numbers of a YAML text that would be rounded, so that they are read as
/// texts. They may have been meant as texts, because YAML needs no quotes for them.
pub fn long_numbers_quoted(text: &str) -> Cow<'_, str> {
    let mut digits = 0;
    let is_long = text.bytes().any(|byte| {
        digits = match byte {
            b'0'..=b'9' => digits + 1,
            b'.' => digits,
            _ => 0,
        };
        digits > DIGITS_KEPT
    });
    if !is_long {
        return Cow::Borrowed(text);
    }
    Cow::Owned(quoted_if(text, |number| {
        // The YAML parser does not read whole numbers beyond 64 bits as floating-point numbers.
        let is_whole = number.trim_start_matches(['-', '+']).bytes().all(|b| b.is_ascii_digit());
        let is_kept = if is_whole { has_64_bits(number) } else { is_kept(number) };
        number.parse::<f64>().is_ok() && !is_kept
    }))
}

/// Puts quotes around everything in a YAML text that may be read as a number or a boolean.
pub fn typed_scalars_quoted(text: &str) -> String {
    quoted_if(text, |scalar| {
        let is_number = scalar.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c))
            && scalar.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
        is_number || ["true", "false"].iter().any(|word| scalar.eq_ignore_ascii_case(word))
    })
}

fn quoted_if(text: &str, needs_quotes: impl Fn(&str) -> bool) -> String {
    let mut quoted = String::new();
    let mut done = 0;
    for (event, place) in Parser::new_from_str(text).map_while(Result::ok) {
        if let Event::Scalar { value, style: ScalarStyle::Plain { .. }, tag: None, .. } = &event
            && let Some(begin) = place.start.byte_offset()
            && needs_quotes(value)
        {
            quoted += &format!("{}'{value}'", &text[done..begin]);
            done = begin + value.len();
        }
    }
    quoted + &text[done..]
}

/// The words with which Python and JavaScript print what JSON does not have.
const FOREIGN_WORDS: [&str; 8] =
    ["None", "nan", "NaN", "inf", "-inf", "Infinity", "-Infinity", "undefined"];

/// Finds what is valid YAML within `{ … }`, but never meant: a key without a colon, as in `1,200`,
/// and a word of another language after a quoted key. Returns the position in bytes, and a
/// description.
pub fn misread_in_braces(text: &str) -> Option<(usize, String)> {
    // For each open collection: if it is a map in braces, the number of its nodes so far.
    let (mut open, mut is_after_quotes) = (Vec::<Option<usize>>::new(), false);
    for (event, place) in Parser::new_from_str(text).map_while(Result::ok) {
        let (begin, end) = (place.start.byte_offset()?, place.end.byte_offset()?);
        if let Some(Some(nodes)) = open.last_mut().filter(|_| event.is_node()) {
            *nodes += 1;
            let (scalar, style) = event.scalar().unzip();
            let (scalar, is_plain) =
                (scalar.unwrap_or_default(), matches!(style, Some(ScalarStyle::Plain { .. })));
            if *nodes % 2 == 1
                && style.is_some()
                && text[end..].trim_start().starts_with([',', '}'])
            {
                let cure = "within `{ … }` a comma ends a value, so put such a value in quotes";
                return Some((begin, format!("`{scalar}` is a key without a value; {cure}")));
            }
            if *nodes % 2 == 0 && is_after_quotes && is_plain && FOREIGN_WORDS.contains(&scalar) {
                let cure = "write `null` or a number, or put it in quotes";
                return Some((begin, format!("`{scalar}` would be read as a text: {cure}")));
            }
            is_after_quotes = !is_plain;
        }
        match event {
            Event::MappingStart { style: StructureStyle::Flow, .. } => open.push(Some(0)),
            Event::MappingStart { .. } | Event::SequenceStart { .. } => open.push(None),
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => drop(open.pop()),
            _ => {}
        }
    }
    None
}

/// The keys whose values are expressions.
const CONDITIONS: [&str; 3] = ["if", "require", "that"];

/// What to do about an expression that YAML misreads.
pub const QUOTE_IT: &str =
    "an expression that begins with `!`, `[` or a quote, or has `: ` in it, needs quotes here";

/// Finds an expression that begins with `!`. YAML takes that for a tag and drops it, so that the
/// expression would mean its opposite. Returns the position in bytes, and a description.
pub fn dropped_not(text: &str) -> Option<(usize, String)> {
    if !text.contains('!') {
        return None;
    }
    Parser::new_from_str(text).map_while(Result::ok).find_map(|(event, place)| {
        event.scalar().filter(|(key, _)| CONDITIONS.contains(key))?;
        let value = text.get(place.end.byte_offset()?..)?.trim_start().strip_prefix(':')?;
        let value = value.trim_start();
        let is_not = value.starts_with('!') && !value.starts_with("!!str");
        is_not.then(|| (text.len() - value.len(), QUOTE_IT.into()))
    })
}

/// Whether a line begins with the key of an expression.
pub fn has_condition(line: &str) -> bool {
    let key = line.trim_start_matches([' ', '-']).split_once(':');
    key.is_some_and(|(key, _)| CONDITIONS.contains(&key))
}

/// Whether a number stays the same when it is read: it is a whole number of 64 bits, or a
/// floating-point number that is written with the same digits again.
fn is_kept(number: &str) -> bool {
    if has_64_bits(number) {
        return true;
    }
    let digits = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
        digits.trim_start_matches('0').trim_end_matches('0').to_owned()
    };
    let written = digits(number);
    written.len() <= DIGITS_KEPT
        || number.parse::<f64>().is_ok_and(|read| {
            let kept = format!("{read:.*e}", written.len() - 1);
            digits(&kept) == written
        })
}

fn has_64_bits(number: &str) -> bool {
    number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok()
}
