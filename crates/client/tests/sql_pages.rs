//! The manual shows the SQL that the client sends.

use std::{fs::read_to_string, path::Path};

#[test]
fn the_pages_have_the_sql_of_the_barrier_and_the_fence() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |path: String| read_to_string(root.join(path)).unwrap();
    for (page, places) in [
        ("barrier", ["client/src/barrier/schema", "client/src/barrier/statements"]),
        ("fences", ["client/src/fence", "wire/src/fence"]),
    ] {
        let text = read(format!("docs/reference/{page}.md"));
        for dialect in ["postgres", "mysql", "sqlite"] {
            let sql = places.map(|place| read(format!("crates/{place}/{dialect}.sql"))).join("\n");
            assert!(text.contains(&format!("```sql\n{sql}```")), "{page}.md lacks:\n{sql}");
        }
    }
}
