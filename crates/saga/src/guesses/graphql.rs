//! Tells GraphQL from other texts, and a list of its fields from other values.

const KEYWORDS: [&str; 4] = ["query", "mutation", "subscription", "fragment"];

fn is_in_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// Whether the author's text of a `query` is GraphQL. Searches and other languages, such as
/// PromQL's `up{job="a"}`, are sent under that key too.
pub fn is_graphql(template: &str) -> bool {
    let lines = template.lines().map(|line| line.split('#').next().unwrap_or_default());
    let text = Vec::from_iter(lines).join(" ");
    let text = text.trim_start();
    let first_word = text.split(|it| !is_in_name(it)).next().unwrap_or_default();
    let after_start = match KEYWORDS.contains(&first_word) {
        true => Some(text),
        false => text.strip_prefix('{'),
    };
    let is_before_bracket = |it: char| is_in_name(it) || it.is_whitespace() || ":,@".contains(it);
    let bracket = after_start.map(|rest| rest.trim_start_matches(is_before_bracket));
    template.contains('}') && bracket.is_some_and(|it| it.starts_with(['(', '{']))
}

/// Whether a text is only fields, as `id buyer { name }` is. It then has no argument or alias, and
/// does not end the selection around it.
pub(crate) fn is_selection(text: &str) -> bool {
    let depth = text.chars().try_fold(0_usize, |depth, letter| match letter {
        '{' => Some(depth + 1),
        '}' => depth.checked_sub(1),
        _ => {
            (is_in_name(letter) || letter.is_whitespace() || ",.".contains(letter)).then_some(depth)
        }
    });
    depth == Some(0)
}

/// Whether a field is complete before this text, and gets no arguments or other name from it.
pub(crate) fn ends_field(next: &str) -> bool {
    !next.starts_with(is_in_name) && !next.trim_start().starts_with([':', '('])
}
