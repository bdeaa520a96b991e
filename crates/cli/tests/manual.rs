//! Runs the README, the tutorials, the guide and the how-to pages, each as one shell script.
//!
//! `HANDFAST_TEST_PAGES=first-hour,outbox` runs only those pages, and `first-hour-go` one language.
//! Pages that use the databases of `first-transaction` or `databases` need these in the list too.
//!
//! * A `sh` block is run, and must succeed. `<!-- exit 1 -->` before it expects another exit code,
//!   and `<!-- not run -->` skips it.
//! * A block whose first line is a comment with a file name is saved as that file.
//! * The lines of a `text` block must occur, in order, in the output of the last `sh` block.
//!   `…` matches any text.
//! * `<!-- test: COMMAND -->` runs a command that readers do not see. `$BLOCK` is a file with the
//!   previous block, and `ready PORT` waits for a server.
//! * After `<!-- test: sdks -->` a page may use the SDKs. Without their tools, it ends there.
//!   `cargo run --bin NAME` runs the page's `NAME.rs`, which `examples/manual` has compiled.
//! * A page with `<!-- in each language -->` runs once for each of four languages, without the
//!   sections that are headed by another. The command that ends a table's row for it is run.
//! * `<!-- test: quotes FILE -->` checks that each line of the previous block is in that file.

use std::{
    collections::BTreeSet,
    fmt::Write as _,
    fs,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use handfast_testkit::{free_port, skip};
use rustix::process::{Pid, Signal, kill_process_group};
use xtask::{
    install::{MANUAL_TOOLS, find_in_path},
    process::Interrupt,
    servers::{MARIADB, Options, POSTGRES, Servers},
};

use crate::{HANDFAST, program};

/// The ports that pages listen on. Each is replaced by a free one.
const PORTS: [&str; 5] = ["7400", "7600", "8001", "8080", "8081"];
const TIMEOUT: Duration = Duration::from_secs(300);
const SDKS: &str = "<!-- test: sdks -->";
const IN_EACH_LANGUAGE: &str = "<!-- in each language -->";
const LANGUAGES: [&str; 4] = ["Python", "TypeScript", "Java", "Go"];
const PRELUDE: &str = r#"set -e -o pipefail
export HANDFAST_LISTEN=127.0.0.1:7400 HANDFAST_SERVER=http://127.0.0.1:7400
ready() {
    # Without curl at first, whose start costs far more.
    until (: < "/dev/tcp/127.0.0.1/$1") 2> /dev/null; do sleep 0.1; done
    until curl -s -o /dev/null -w '%{http_code}' "127.0.0.1:$1/readyz" | grep -qv '000\|503'
    do sleep 0.1; done
}
first_tutorial() { cp ../first-transaction/{handfast.toml,*.password} .; }
quotes() { ! sed 's/^\s*//' "$BLOCK" | grep -vxFf <(sed 's/^\s*//' "$1"); }
free_ports() {
    for pair in ${PORTS//,/ }; do
        find * -type f ! -name '*.log' -exec sed -i "s/\b${pair%=*}\b/${pair#*=}/g" {} +
    done
}
cargo() { PROGRAM=$3 PORTS=$PORTS handfast-manual "${@:4}"; }
# The programs end before optimised code pays for its compilation.
java() { command java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC "$@"; }
javac() { command javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC "$@"; }
sdks() {
    "$SDKS/python/check" install
    "$SDKS/typescript/check" build
    PATH=$SDKS/python/.venv/bin:$PATH
    mkdir node_modules
    ln -s "$SDKS"/typescript/node_modules/{.bin,*} node_modules
    ln -s "$SDKS/typescript" node_modules/handfast
    "$SDKS/conformance/programs/java/build"
    ln -s "$SDKS/conformance/programs/java/target/lib" lib
    cp "$SDKS"/go/tests/go.{mod,sum} .
    go mod edit -replace="handfast=$SDKS/go"
    # Nothing more is downloaded, and each start of Node.js would read these certificates.
    unset NODE_EXTRA_CA_CERTS
}
"#;

#[test]
fn tutorials_and_guides_work() {
    if !crate::has_databases() || !MANUAL_TOOLS.are_met_for_test() {
        return;
    }
    // The pages create users and change settings, so they get servers of their own.
    let servers = Servers::start(&Options::of([&POSTGRES, &MARIADB]), &Interrupt::default());
    let servers = servers.unwrap().0;
    let port = |url: &str| url.rsplit([':', '/']).nth(1).unwrap().to_owned();
    let databases = [("5432", port(&servers[0].url)), ("3306", port(&servers[1].url))];
    let root = tempfile::tempdir().unwrap();
    let mut setup = "export POSTGRES=postgres://postgres@127.0.0.1:5432/bank\n\
                     ADMINISTRATOR=postgres://administrator@127.0.0.1:5432/bank\n\
                     MARIADB='mariadb --no-defaults -h 127.0.0.1 -P 3306 -u root'\n"
        .to_owned();
    let create = "psql \"${POSTGRES%bank}\" -c 'CREATE USER administrator CREATEDB CREATEROLE' \
                  -c 'CREATE DATABASE bank OWNER administrator'\n\
                  $MARIADB -e 'CREATE DATABASE bank'\n";
    run(&root.path().join("setup"), &with_ports(&format!("{setup}{create}"), &databases));
    setup.push_str(PRELUDE);

    let selection = std::env::var("HANDFAST_TEST_PAGES").ok();
    let is_selected = |name: &str| {
        let mut wanted = selection.iter().flat_map(|names| names.split(','));
        selection.is_none() || wanted.any(|prefix| name.starts_with(prefix))
    };
    let mut checked = 0;
    for (page, mut text) in pages().into_iter().filter(|(name, _)| is_selected(name)) {
        let free = PORTS.map(|_| free_port().unwrap().to_string());
        let ports: Vec<_> = PORTS.into_iter().zip(free).chain(databases.clone()).collect();
        let directory = root.path().join(&page);
        let missing = ["npm", "mvn", "go"].into_iter().find(|name| find_in_path(name).is_none());
        if let Some((end, name)) = text.find(SDKS).zip(missing) {
            skip::<()>(&format!("`{name}` is not installed, for the programs in {page}"));
            text.truncate(end);
        }
        let script = Script::of(&text);
        let commands = with_ports(&format!("{setup}{}", script.commands), &ports);
        let ports: Vec<_> = ports.iter().map(|(old, new)| format!("{old}={new}")).collect();
        run(&directory, &format!("PORTS={}\n{commands}", ports.join(",")));
        for (file, expected) in &script.outputs {
            let output = fs::read_to_string(directory.join(file)).unwrap();
            assert!(matches(expected, &output), "{page}:\n{expected}\ngot:\n{output}");
            checked += 1;
        }
    }
    let expected = if selection.is_some() { 1 } else { 10 };
    assert!(checked >= expected, "only {checked} outputs were compared");
}

/// The name and the text of each script. Later folders build on the earlier ones.
fn pages() -> Vec<(String, String)> {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let sorted = |folder| {
        let entries = fs::read_dir(docs.join(folder)).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect::<BTreeSet<_>>()
    };
    let manual = ["tutorials", "guide", "how-to"].into_iter().flat_map(sorted);
    let mut pages = Vec::new();
    for file in [docs.join("../README.md")].into_iter().chain(manual) {
        let name = file.file_stem().unwrap().to_str().unwrap();
        let text = fs::read_to_string(&file).unwrap();
        if text.contains(IN_EACH_LANGUAGE) {
            for language in LANGUAGES {
                let name = format!("{name}-{}", language.to_lowercase());
                pages.push((name, in_language(&text, language)));
            }
        } else {
            pages.push((name.to_owned(), text));
        }
    }
    pages
}

/// The page as the reader of one language follows it. Its lines keep their numbers.
fn in_language(page: &str, language: &str) -> String {
    let page = page.replace("--example python", &format!("--example {}", language.to_lowercase()));
    let (mut text, mut is_skipped) = (String::new(), false);
    for line in page.lines() {
        if line.starts_with("##") {
            let heading = line.trim_start_matches(['#', ' ']);
            is_skipped = heading != language && LANGUAGES.contains(&heading);
        }
        if line.starts_with(&format!("| {language} |")) {
            write!(text, "<!-- test: {} -->", line.rsplit('`').nth(1).unwrap()).unwrap();
        } else if !is_skipped {
            text.push_str(line);
        }
        text.push('\n');
    }
    text
}

/// Replaces whole numbers in one pass, so that a new port is never taken for an old one.
fn with_ports(script: &str, ports: &[(&str, String)]) -> String {
    let replace = |word: &str| {
        let number = word.trim_end_matches(|c: char| !c.is_ascii_digit());
        let new = ports.iter().find(|(old, _)| *old == number);
        new.map_or_else(|| word.to_owned(), |(old, new)| word.replacen(old, new, 1))
    };
    script.split_inclusive(|c: char| !c.is_ascii_digit()).map(replace).collect()
}

#[derive(Default)]
struct Script {
    commands: String,
    /// Files with the output of a block, and what the page shows of it.
    outputs: Vec<(String, String)>,
}

impl Script {
    fn of(page: &str) -> Self {
        let (mut script, mut output) = (Self::default(), String::new());
        let (mut lines, mut before) = (page.lines().zip(1..), "");
        while let Some((line, number)) = lines.next() {
            let commands = &mut script.commands;
            if let Some(command) = comment(line, "test: ") {
                writeln!(commands, "echo line {number}; {command}").unwrap();
            } else if let Some(language) = line.strip_prefix("```") {
                let block = lines.by_ref().map(|(line, _)| line).take_while(|line| *line != "```");
                let block = block.collect::<Vec<_>>().join("\n");
                let name = file_name(&block);
                let file = name.unwrap_or(".block");
                writeln!(commands, "BLOCK={file}; cat > $BLOCK <<'BLOCK'\n{block}\nBLOCK").unwrap();
                if language == "text" {
                    script.outputs.push((output.clone(), block));
                } else if language == "sh" && name.is_none() && before != "<!-- not run -->" {
                    output = format!("line-{number}.log");
                    let mut run = format!("{{\n{block}\n}} > {output} 2>&1");
                    if let Some(code) = comment(before, "exit ") {
                        run = format!("code=0; {run} || code=$?; [ $code = {code} ]");
                    }
                    writeln!(commands, "echo line {number}; {run}").unwrap();
                }
            }
            before = line;
        }
        script
    }
}

fn comment<'a>(line: &'a str, keyword: &str) -> Option<&'a str> {
    line.strip_prefix("<!-- ")?.strip_prefix(keyword)?.strip_suffix(" -->")
}

fn file_name(block: &str) -> Option<&str> {
    let first = block.lines().next()?;
    let name = first.strip_prefix("# ").or_else(|| first.strip_prefix("// "))?;
    (name.contains('.') && !name.contains([' ', '/'])).then_some(name)
}

fn matches(expected: &str, output: &str) -> bool {
    let mut parts = expected.split(['…', '\n']);
    parts.try_fold(output, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

/// Runs a script in a new directory, and then kills the servers that it has left running.
fn run(directory: &Path, script: &str) {
    fs::create_dir(directory).unwrap();
    fs::write(directory.join(".script"), script).unwrap();
    let mut child = shell(directory).spawn().unwrap();
    let deadline = Instant::now() + TIMEOUT;
    while child.try_wait().unwrap().is_none() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(50));
    }
    let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
    let status = child.wait().unwrap();
    assert!(status.success(), "{}: {status}\n{}", directory.display(), logs(directory));
}

fn shell(directory: &Path) -> Command {
    let log = fs::File::create(directory.join("script.log")).unwrap();
    let binaries = Path::new(HANDFAST).parent().unwrap().display();
    let mut shell = program("bash", &["-e", ".script"]);
    shell.env("PATH", format!("{binaries}:{}", std::env::var("PATH").unwrap()));
    shell.env("SDKS", Path::new(env!("CARGO_MANIFEST_DIR")).join("../../sdks"));
    shell.env("no_proxy", "*").current_dir(directory).process_group(0);
    shell.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
    shell
}

fn logs(directory: &Path) -> String {
    let files = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let logs = files.filter(|file| file.extension().is_some_and(|extension| extension == "log"));
    let text =
        |log: PathBuf| format!("{}:\n{}\n", log.display(), fs::read_to_string(&log).unwrap());
    logs.map(text).collect()
}
