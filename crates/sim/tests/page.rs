//! Tables of docs/internals/proof.md, which come from the tests: compared, or written anew with
//! HANDFAST_BLESS=1.

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/internals/proof.md");

/// Compares or replaces the table with this name.
pub fn table(name: &str, table: &str) {
    between(name, |_| table.to_owned());
}

/// The same for one row of a table. Rows are sorted by their first cell.
pub fn row(name: &str, cells: &[String]) {
    let row = line(cells);
    let key = format!("| {} |", cells[0]);
    between(name, |old| {
        let (head, rows) = old.split_at(old.find("-|\n").expect("the table has a head") + 3);
        let others = rows.lines().filter(|line| !line.starts_with(&key));
        let mut rows: Vec<&str> = others.chain([row.as_str()]).collect();
        rows.sort_unstable();
        format!("{head}{}\n", rows.join("\n"))
    });
}

/// The row with these cells.
pub fn line(cells: &[String]) -> String {
    format!("| {} |", cells.join(" | "))
}

/// The row of a table that has this first cell.
pub fn find(name: &str, first: &str) -> Option<String> {
    let (key, mut found) = (format!("| {first} |"), None);
    between(name, |old| {
        found = old.lines().find(|line| line.starts_with(&key)).map(str::to_owned);
        old.to_owned()
    });
    found
}

fn between(name: &str, renew: impl FnOnce(&str) -> String) {
    // Tests in several processes read and write the page.
    let lock = std::fs::File::open(PAGE).unwrap();
    lock.lock().unwrap();
    let page = std::fs::read_to_string(PAGE).unwrap();
    let begin = format!("<!-- {name}: made by the tests with HANDFAST_BLESS=1 -->\n");
    let end = format!("<!-- end of the {name} -->\n");
    let (before, rest) = page.split_once(&begin).expect("the page has the table's beginning");
    let (old, after) = rest.split_once(&end).expect("the page has the table's end");
    let new = renew(old);
    if new != old && std::env::var_os("HANDFAST_BLESS").is_some() {
        std::fs::write(PAGE, format!("{before}{begin}{new}{end}{after}")).unwrap();
        return;
    }
    assert_eq!(old, new, "docs/internals/proof.md is stale: run with HANDFAST_BLESS=1");
}
