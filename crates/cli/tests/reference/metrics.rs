//! `docs/reference/metrics.md` has exactly the metrics of the sources, with their help texts.
//!
//! No single process shows all metrics, so names and help texts are read from the sources. Types,
//! labels and notes are written on the page, and [`assert_listed`] compares them with a node.

use std::collections::BTreeMap;

use super::{assert_fresh, names, read, sources};

const PAGE: &str = "docs/reference/metrics.md";

/// The help text of each metric. In the sources, a name is followed by its text or by `help`.
fn registered() -> BTreeMap<String, String> {
    let crates = ["node-base", "node-features", "node-coordinator", "node", "server"];
    let files = crates.map(|name| sources(&format!("crates/{name}/src"))).concat();
    let mut all = BTreeMap::new();
    for (_, code) in files.iter().filter(|(_, code)| code.contains("prometheus_client")) {
        let built = code.split_once(".register(format!(\"");
        let prefix = built.map_or("", |(_, rest)| rest.split('{').next().unwrap());
        for (before, name, after) in names(code) {
            let next = after.strip_prefix(',').unwrap_or_default().trim_start();
            let (text, unit) = match next.strip_prefix("help,") {
                Some(rest) => (before.rsplit_once("let help =").unwrap().1.trim_start(), rest),
                None => (next, ""),
            };
            let help = text.strip_prefix('"').and_then(|text| text.split('"').next());
            let is_sentence =
                |help: &&str| help.contains(' ') && !help.starts_with(char::is_lowercase);
            let Some(help) = help.filter(is_sentence) else { continue };
            let unit = unit.strip_prefix(" Unit::").and_then(|unit| unit.split(',').next());
            let unit = unit.map(|unit| format!("_{}", unit.to_lowercase())).unwrap_or_default();
            all.insert(format!("handfast_{prefix}{name}{unit}"), format!("{help}."));
        }
    }
    all
}

/// The name of a row's metric, without the `_total` of a counter, and the row's cells.
fn row(line: &str) -> Option<(&str, Vec<&str>)> {
    let name = line.strip_prefix("| `")?.split_once('`')?.0;
    let cells = Vec::from_iter(line.trim_matches('|').split('|').map(str::trim));
    assert_eq!(name.ends_with("_total"), cells[1] == "counter", "{line}");
    Some((name.trim_end_matches("_total"), cells))
}

#[test]
fn the_page_has_every_metric_with_its_help_text() {
    let (old, mut left, mut new) = (read(PAGE), registered(), String::new());
    for line in old.lines() {
        let Some((name, cells)) = row(line) else {
            new.extend([line, "\n"]);
            continue;
        };
        let help = left.remove(name).unwrap_or_else(|| panic!("{name} is gone, or there twice"));
        new += &format!("| {} | {help} | {} |\n", cells[..3].join(" | "), cells[4]);
    }
    assert!(left.is_empty(), "add a row to {PAGE} for each of {left:#?}");
    assert_fresh(PAGE, &new);
}

/// Compares the types, labels and help texts in a response of `/metrics` with the page.
pub fn assert_listed(response: &str) {
    let page = read(PAGE);
    let rows = BTreeMap::from_iter(page.lines().filter_map(row));
    let families = Vec::from_iter(response.split("# HELP ").skip(1));
    assert!(families.len() > 40, "{response}");
    for family in families {
        let (name, rest) = family.split_once(' ').unwrap();
        let cells = rows.get(name).unwrap_or_else(|| panic!("{PAGE} lacks {name}"));
        let head = format!("{}\n# TYPE {name} {}\n", cells[3], cells[1]);
        assert!(rest.starts_with(&head), "{cells:?}: {family}");
        for (before, _) in rest.match_indices("=\"").map(|(at, _)| rest.split_at(at)) {
            let label = before.rsplit(['{', ',']).next().unwrap();
            assert!(label == "le" || cells[2].contains(&format!("`{label}`")), "{name}: {label}");
        }
    }
}
