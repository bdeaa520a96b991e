//! The README's table of speeds only repeats figures of the benchmarks' page.
//!
//! Each row links to a section of that page, and each number after the link must stand there.

use super::docs::slug;
use crate::repo::File;

const README: &str = "README.md";
const BENCHMARKS: &str = "docs/internals/benchmarks.md";

/// Checks the table; `files` are all files of the repository.
pub fn check(files: &[File], findings: &mut Vec<String>) {
    let lines = |path: &str, anchor: &str| {
        let file = files.iter().find(|file| file.path == path);
        file.map(|file| section(file, anchor)).unwrap_or_default()
    };
    let table = lines(README, "speed").into_iter().filter(|(_, line)| line.starts_with('|'));
    let rows: Vec<_> = table.skip(2).collect();
    if rows.is_empty() {
        findings.push(format!("{README}:1: has no table under the heading `Speed`"));
    }
    for (number, row) in rows {
        let link = row.split_once(&format!("({BENCHMARKS}#"));
        let Some((anchor, cells)) = link.and_then(|(_, rest)| rest.split_once(')')) else {
            findings.push(format!("{README}:{number}: links to no section of {BENCHMARKS}"));
            continue;
        };
        let measured = lines(BENCHMARKS, anchor).into_iter();
        let measured: Vec<_> = measured.flat_map(|(_, line)| figures(line)).collect();
        for figure in figures(cells).filter(|figure| !measured.contains(figure)) {
            findings.push(format!("{README}:{number}: {figure} is not in {BENCHMARKS}#{anchor}"));
        }
    }
}

/// The lines between a heading of the second level and the next.
fn section<'a>(file: &'a File, anchor: &str) -> Vec<(usize, &'a str)> {
    let is_heading = |line: &str| line.starts_with("## ");
    let lines = file.lines().skip_while(|(_, line)| !is_heading(line) || slug(line) != anchor);
    lines.skip(1).take_while(|(_, line)| !is_heading(line)).collect()
}

/// The numbers of a text, without the commas between their thousands.
fn figures(text: &str) -> impl Iterator<Item = String> {
    let parts = text.split(|sign: char| !sign.is_ascii_digit() && sign != ',' && sign != '.');
    let parts = parts.map(|part| part.trim_matches([',', '.']).replace(',', ""));
    parts.filter(|part| !part.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(row: &str) -> Vec<String> {
        let file = |path: &str, text: &str| File { path: path.into(), text: text.into() };
        let readme = format!("## Speed\n\n| a | b |\n|---|---|\n{row}\n\n## Next\n| 7 |\n");
        let page = "## Sagas\n| 4905 | 1.26 |\n## Locks\nIt made 8,392.\n";
        let mut findings = Vec::new();
        check(&[file(README, &readme), file(BENCHMARKS, page)], &mut findings);
        findings
    }

    #[test]
    fn a_figure_must_stand_in_the_section_of_its_row() {
        let row = |anchor, cells| findings(&format!("| [2 x]({BENCHMARKS}#{anchor}) | {cells} |"));
        assert_eq!(row("sagas", "4,905 | 1.26 × dtmrs, or so."), [""; 0]);
        assert_eq!(row("locks", "8392"), [""; 0]);
        for wrong in ["4,900", "1.2", "490", "8,392"] {
            assert_eq!(row("sagas", wrong).len(), 1, "{wrong}");
        }
        assert_eq!(findings("| sagas | 4905 |").len(), 1);
        assert_eq!(findings("").len(), 1);
    }
}
