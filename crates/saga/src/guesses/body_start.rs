//! The syntax that a body seems to have, if its content type names none.

use crate::template::{BodyType, strings_in};

impl BodyType {
    /// Webhooks often take JSON or XML as `text/plain`, or under a type of their own.
    pub(crate) fn judged_by(self, template: &str) -> Self {
        let start = template.trim_start();
        let first_key = start.trim_start_matches(|c: char| c.is_whitespace() || "[{".contains(c));
        match self {
            Self::Plain | Self::Unknown
                if start.starts_with(['{', '[']) && first_key.starts_with('"')
                    || is_list(template) =>
            {
                Self::Json
            }
            Self::Plain if start.starts_with("<?xml") => Self::Xml,
            Self::Unknown if start.starts_with('<') => Self::Xml,
            known => known,
        }
    }
}

/// Whether all of the author's text is a list of JSON with several items. `[1] {{note}}` and
/// `[{{tag}}]` are ordinary texts.
fn is_list(template: &str) -> bool {
    // The space in `[1, 2] {{note}}` is all that shows a value beside the list.
    let has_string = template.contains('"');
    let list = template.trim_matches(|it: char| it.is_whitespace() && (has_string || it != ' '));
    if !list.starts_with('[') || !list.ends_with(']') {
        return false;
    }
    let mut without_strings = String::new();
    let mut rest = 0;
    for place in strings_in(list) {
        without_strings.extend([&list[rest..place.start], "0"]);
        rest = place.end;
    }
    without_strings += &list[rest..];
    let words = without_strings.split(|it: char| it.is_whitespace() || "[]{},:".contains(it));
    let mut words = words.filter(|word| !word.is_empty()).peekable();
    let is_scalar = |word: &str| {
        matches!(word, "true" | "false" | "null")
            || word.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte))
    };
    without_strings.contains(',') && words.peek().is_some() && words.all(is_scalar)
}
