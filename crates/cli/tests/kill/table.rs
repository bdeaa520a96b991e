//! The tables in docs/internals/testing.md: written by the tests, and compared with what they find.

use std::{collections::BTreeMap, fmt::Write as _, fs::File};

use super::{
    stops::{Kind, STOPS, Victim},
    world,
};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/internals/testing.md");
/// The names of the tables: of transfers, and of transactions with services.
pub const TRANSFERS: &str = "kill table";
pub const SERVICES: &str = "service kill table";
const VICTIMS: [Victim; 3] = [Victim::Node, Victim::Debit, Victim::Credit];

/// Results by row, pair and victim.
pub type Cells = BTreeMap<(usize, world::Kind, Victim), String>;

/// Fails if the page has another table; HANDFAST_BLESS rewrites it. Times are left out.
pub fn compare(name: &str, new: &str) {
    let _lock = lock_page();
    let [before, old, after] = parts(name);
    let new = without_times(new);
    if std::env::var_os("HANDFAST_BLESS").is_some() {
        std::fs::write(PAGE, format!("{before}{new}{after}")).unwrap();
        return;
    }
    assert_eq!(old, new, "docs/internals/testing.md is stale: run with HANDFAST_BLESS=1");
}

/// Fails if a cell that the new table has is another one on the page.
pub fn agrees(name: &str, new: &str) {
    let _lock = lock_page();
    let ([_, old, _], new) = (parts(name), without_times(new));
    let differs = |(old, new): &(&str, &str)| {
        old.split('|').zip(new.split('|')).any(|(old, new)| new != " – " && new != old)
    };
    let rows: Vec<_> = old.lines().zip(new.lines()).filter(differs).collect();
    assert!(rows.is_empty(), "after a restart, and after a take-over: {rows:#?}");
}

/// Tests in several processes read and write the page.
fn lock_page() -> File {
    let page = File::open(PAGE).unwrap();
    page.lock().unwrap();
    page
}

/// The page before a table, the table, and the page after it.
fn parts(name: &str) -> [String; 3] {
    let begin = format!("<!-- {name}: made by the tests with HANDFAST_BLESS=1 -->\n");
    let end = format!("<!-- end of the {name} -->\n");
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (before, rest) = page.split_once(&begin).expect("the page has the table's beginning");
    let (table, after) = rest.split_once(&end).expect("the page has the table's end");
    [format!("{before}{begin}"), table.into(), format!("{end}{after}")]
}

/// The table of transfers.
pub fn render(cells: &Cells) -> String {
    let columns = world::Kind::ALL.iter().flat_map(|kind| VICTIMS.map(|victim| (*kind, victim)));
    let columns: Vec<_> = columns.collect();
    let titles = columns.iter().map(|(kind, victim)| {
        let [debit, credit] = kind.names();
        let dies = match victim {
            Victim::Node => "node",
            Victim::Debit => "debit's",
            Victim::Credit => "credit's",
        };
        format!("{debit} + {credit}: {dies} |")
    });
    let mut text = format!("\n| stop | {}\n", titles.collect::<Vec<_>>().join(" "));
    let _ = writeln!(text, "|---|{}", "---|".repeat(columns.len()));
    for (row, stop) in STOPS.iter().enumerate() {
        let kind = match stop.kind {
            Kind::Commits => "commit",
            Kind::Aborts => "abort",
        };
        let _ = write!(text, "| {kind}: {} (`{}`) |", stop.means, stop.point);
        for (kind, victim) in &columns {
            let cell = cells.get(&(row, *kind, *victim)).map_or("–", String::as_str);
            let _ = write!(text, " {cell} |");
        }
        text.push('\n');
    }
    text.push('\n');
    text
}

/// Without the `, 12 ms` of its cells.
fn without_times(table: &str) -> String {
    let cell = |cell: &str| match cell.rsplit_once(", ") {
        Some((found, time)) if time.ends_with(" ms ") => format!("{found} "),
        _ => cell.to_owned(),
    };
    table.split('|').map(cell).collect::<Vec<_>>().join("|")
}
