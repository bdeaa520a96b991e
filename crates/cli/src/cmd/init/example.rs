//! `handfast init --example`: writes the project of the first tutorial, from `templates`.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::Path,
};

use serde::Serialize;

use super::{files::is_there, wrong};
use crate::{
    args::Language,
    exit::{Exit, Failure},
    output::Output,
};

/// The name and the text of each of these files in a directory of `templates`.
macro_rules! templates {
    ($directory:literal: $($name:literal),+) => {
        &[$(($name, include_str!(concat!("../../../templates/", $directory, "/", $name)))),+]
    };
}

type Templates = &'static [(&'static str, &'static str)];

const COMMON: Templates = templates!(".": "handfast.toml", "order.yaml", "cases.yaml");
const README: &str = include_str!("../../../templates/README.md");
/// Under its real name it would apply to the templates themselves.
const GITIGNORE: &str = include_str!("../../../templates/gitignore");

/// The part of the project that depends on the language.
struct Project {
    files: Templates,
    /// The file with the saga of functions.
    worker_file: &'static str,
    /// The command that starts the worker.
    run_worker: &'static str,
    /// The command that starts the services.
    run_services: &'static str,
    /// The commands that install the SDK and the shop's other libraries.
    add_sdk: &'static str,
}

const PYTHON: Project = Project {
    files: templates!("python": "requirements.txt", "worker.py", "services.py", "shop.py"),
    worker_file: "worker.py",
    run_worker: "python3 worker.py",
    run_services: "python3 services.py",
    add_sdk: "python3 -m venv .venv && . .venv/bin/activate\n\
              pip install CHECKOUT/sdks/python -r requirements.txt",
};
const TYPESCRIPT: Project = Project {
    files: templates!(
        "typescript": "package.json", "tsconfig.json", "worker.ts", "services.ts", "shop.ts"
    ),
    worker_file: "worker.ts",
    run_worker: "npm run worker",
    run_services: "npm install && npm run services",
    add_sdk: "(cd CHECKOUT/sdks/typescript && npm ci && npm pack)\n\
              npm install CHECKOUT/sdks/typescript/handfast-*.tgz",
};
const JAVA: Project = Project {
    files: templates!("java": "pom.xml", "OrderWorker.java", "Services.java", "Shop.java"),
    worker_file: "OrderWorker.java",
    run_worker: "java -cp 'lib/*' OrderWorker.java",
    run_services: "java Services.java",
    add_sdk: "mvn -f CHECKOUT/sdks/java -pl core -am install -DskipTests\n\
              mvn dependency:copy-dependencies -DoutputDirectory=lib",
};
const GO: Project = Project {
    files: templates!("go": "go.mod", "worker/main.go", "services/main.go", "shop/main.go"),
    worker_file: "worker/main.go",
    run_worker: "go run ./worker",
    run_services: "go run ./services",
    add_sdk: "go mod edit -require=handfast@v0.0.0 -replace=handfast=CHECKOUT/sdks/go\n\
              go mod tidy",
};

#[derive(Serialize)]
struct WrittenFiles<'a> {
    written: Vec<&'a str>,
}

pub(super) fn run(language: Language, output: &Output) -> Result<Exit, Failure> {
    let Project { files, worker_file, run_worker, run_services, add_sdk } = match language {
        Language::Python => PYTHON,
        Language::Typescript => TYPESCRIPT,
        Language::Java => JAVA,
        Language::Go => GO,
    };
    let readme = README
        .replace("WORKER_FILE", worker_file)
        .replace("RUN_WORKER", run_worker)
        .replace("RUN_SERVICES", run_services)
        .replace("ADD_SDK", add_sdk);
    let own = [("README.md", readme.as_str()), (".gitignore", GITIGNORE)];
    let files = [&own[..], COMMON, files].concat();
    for (name, _) in &files {
        // An existing directory counts too, so that nothing is written into it or through a link.
        let top = name.split_once('/').map_or(*name, |(directory, _)| directory);
        if is_there(Path::new(top)) {
            let message = format!("{top} is there already; nothing was written");
            return Err(wrong(message).cure("run the command in an empty directory"));
        }
    }
    for (name, text) in &files {
        create(Path::new(name), text)
            .map_err(|error| Failure::new(Exit::No, format!("failed to write {name}: {error}")))?;
    }
    let made = WrittenFiles { written: files.iter().map(|(name, _)| *name).collect() };
    output.data(&made, |made| format!("Wrote {}.", made.written.join(", ")));
    output.talk(&format!(
        "The saga is in {worker_file}. Next, install the SDK from your copy of Handfast's \
         repository, CHECKOUT:\n  {}\n\
         Then, each in a terminal of its own:\n  handfast serve --dev --config handfast.toml\n  \
         {run_worker}\nREADME.md shows how to place an order.",
        add_sdk.replace('\n', "\n  ")
    ));
    Ok(Exit::Ok)
}

fn create(file: &Path, text: &str) -> io::Result<()> {
    if let Some(directory) = file.parent() {
        fs::create_dir_all(directory)?;
    }
    File::create_new(file)?.write_all(text.as_bytes())
}
