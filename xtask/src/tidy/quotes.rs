//! The guide's code is tested code.
//!
//! The first line of a block in one of the SDKs' languages is a comment that names its file:
//!
//! * A path from the repository's root makes the block a quotation. Its lines must stand in that
//!   file, in order, with any indentation. A comment that is only `…` marks a gap.
//! * A name without a directory makes the block a whole program, which the test of the manual saves
//!   under that name. A shell block of the page must run it.
//!
//! A `diff` block is a quotation too, but for its lines with `-`, which show a mistake.

use crate::repo::File;

const GUIDE: &str = "docs/guide/";
const LANGUAGES: [&str; 6] = ["python", "ts", "java", "go", "rust", "diff"];

/// A fenced block of code.
struct Block<'a> {
    /// The number of the line with the opening fence.
    start: usize,
    language: &'a str,
    lines: Vec<(usize, &'a str)>,
}

/// Checks the pages of the guide; `files` are all files of the repository.
pub fn check(files: &[File], findings: &mut Vec<String>) {
    for page in files.iter().filter(|file| file.path.starts_with(GUIDE) && file.is("md")) {
        let blocks = blocks(page);
        for block in blocks.iter().filter(|block| LANGUAGES.contains(&block.language)) {
            let checked = match file_name(block) {
                None => Err((block.start, "the block's first line names no file".into())),
                Some(path) if path.contains('/') => check_quotation(block, path, files),
                Some(name) => check_program(block, name, &blocks),
            };
            if let Err((number, message)) = checked {
                findings.push(format!("{}:{number}: {message}", page.path));
            }
        }
    }
}

fn blocks(page: &File) -> Vec<Block<'_>> {
    let mut blocks = Vec::new();
    let mut lines = page.lines();
    while let Some((start, line)) = lines.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let code = lines.by_ref().take_while(|(_, line)| line.trim() != "```");
            blocks.push(Block { start, language, lines: code.collect() });
        }
    }
    blocks
}

/// The text of a line that is only a comment.
fn comment(line: &str) -> Option<&str> {
    let line = line.trim();
    line.strip_prefix("# ").or_else(|| line.strip_prefix("// "))
}

fn file_name<'a>(block: &Block<'a>) -> Option<&'a str> {
    let (_, first) = block.lines.first()?;
    comment(first).filter(|name| name.contains('.') && !name.contains(' '))
}

/// The error has the number of a line in the page, and a message.
fn check_quotation(block: &Block, path: &str, files: &[File]) -> Result<(), (usize, String)> {
    let Some(source) = files.iter().find(|file| file.path == path) else {
        return Err((block.start, format!("there is no file {path}")));
    };
    let mut source_lines = source.text.lines().map(str::trim);
    for &(number, line) in &block.lines[1..] {
        let line = match block.language {
            "diff" if line.starts_with('-') => continue,
            "diff" => line.strip_prefix('+').unwrap_or(line).trim(),
            _ => line.trim(),
        };
        let is_gap = line.is_empty() || comment(line) == Some("…");
        if !is_gap && !source_lines.any(|source_line| source_line == line) {
            return Err((number, format!("this line is not in {path}, or not in this order")));
        }
    }
    Ok(())
}

fn check_program(block: &Block, name: &str, page: &[Block]) -> Result<(), (usize, String)> {
    let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
    let cargo_option = format!("--bin {stem}");
    let command_part = if block.language == "rust" { cargo_option.as_str() } else { name };
    let shell_blocks = page.iter().filter(|block| block.language == "sh");
    let mut commands = shell_blocks.flat_map(|block| &block.lines);
    if commands.any(|(_, command)| command.contains(command_part)) {
        Ok(())
    } else {
        Err((block.start, format!("no command of the page runs {name}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "def pay():\n    check()\n    charge(key)\n    record()\n";

    fn findings(page: &str) -> Vec<String> {
        let file = |path: &str, text: &str| File { path: path.into(), text: text.into() };
        let files = [
            file("docs/guide/a.md", page),
            file("docs/reference/b.md", "```python\nunchecked()\n```\n"),
            file("shop/pay.py", SOURCE),
        ];
        let mut findings = Vec::new();
        check(&files, &mut findings);
        findings
    }

    #[test]
    fn quoted_lines_must_stand_in_their_file_in_order() {
        let quote = |code| findings(&format!("```python\n# shop/pay.py\n{code}\n```\n"));
        assert_eq!(quote("check()\n\n# …\nrecord()"), [""; 0]);
        for wrong in ["record()\ncheck()", "check()\ncheck()", "check()\ncharge"] {
            let expected =
                "docs/guide/a.md:4: this line is not in shop/pay.py, or not in this order";
            assert_eq!(quote(wrong), [expected], "{wrong}");
        }
    }

    #[test]
    fn a_diff_is_checked_without_its_mistakes() {
        let diff = |code| findings(&format!("```diff\n # shop/pay.py\n def pay():\n{code}\n```\n"));
        assert_eq!(diff("-    charge(random())\n+    charge(key)"), [""; 0]);
        assert_eq!(diff("-    charge(key)\n+    charge(random())").len(), 1);
    }

    #[test]
    fn a_block_in_a_language_of_the_sdks_must_name_a_file() {
        for code in ["", "check()\n", "// A comment.\n", "// shop/gone.go\n"] {
            assert_eq!(findings(&format!("```go\n{code}```\n")).len(), 1, "{code}");
        }
        assert_eq!(findings("```yaml\nname: order\n```\n"), [""; 0]);
    }

    #[test]
    fn a_whole_program_must_be_run_by_its_page() {
        let page = |language, name, command| {
            findings(&format!("```{language}\n// {name}\n```\n```sh\n{command}\n```\n")).len()
        };
        assert_eq!(page("go", "pay.go", "go run pay.go"), 0);
        assert_eq!(page("rust", "pay.rs", "cargo run --bin pay"), 0);
        assert_eq!(page("rust", "pay.rs", "go run pay.go"), 1);
    }
}
