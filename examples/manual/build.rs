//! Makes a module of each Rust block in the manual whose first line is `// NAME.rs`.

use std::{env, error::Error, fs, path::Path};

const PAGES: [&str; 3] = ["guide/databases.md", "how-to/outbox.md", "how-to/cron-lock.md"];

fn main() -> Result<(), Box<dyn Error>> {
    let (mut modules, mut programs) = (String::new(), Vec::new());
    for page in PAGES.map(|page| format!("../../docs/{page}")) {
        println!("cargo::rerun-if-changed={page}");
        for rest in fs::read_to_string(page)?.split("```rust\n// ").skip(1) {
            let (name, rest) = rest.split_once(".rs\n").ok_or("a block has no file name")?;
            let (code, _) = rest.split_once("```").ok_or("a block has no end")?;
            let code: Vec<_> = code.split('"').enumerate().map(with_free_ports).collect();
            let run = "pub fn run() -> Result<(), String> { main().map_err(|e| e.to_string()) }";
            modules += &format!("mod {name} {{\n{}{run}\n}}\n", code.concat());
            programs.push(format!("({name:?}, {name}::run)"));
        }
    }
    modules += &format!("const PROGRAMS: &[Program] = &[{}];", programs.join(", "));
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("programs.rs"), modules)?)
}

/// Every second part between quotes is a string. The test's servers listen on other ports.
fn with_free_ports((index, part): (usize, &str)) -> String {
    match (index % 2, part.contains("127.0.0.1:")) {
        (0, _) => part.into(),
        (_, false) => format!("\"{part}\""),
        (_, true) => format!("&crate::with_ports(\"{part}\")"),
    }
}
