//! `handfast init --example`. The manual's test runs the projects.

use std::fs;

use serde_json::Value;

use super::run_in;

const TUTORIAL: &str = include_str!("../../../../docs/tutorials/first-hour.md");

#[test]
fn each_project_has_valid_settings_passes_its_cases_and_agrees_with_the_tutorial() {
    for language in ["python", "typescript", "java", "go"] {
        let directory = tempfile::tempdir().unwrap();
        let run = |args: &[&str]| run_in(directory.path(), args);
        let (code, out, err) = run(&["init", "--example", language, "--json"]);
        assert_eq!(code, 0, "{err}");
        let made: Value = serde_json::from_str(&out).unwrap();
        for name in made["written"].as_array().unwrap() {
            assert!(directory.path().join(name.as_str().unwrap()).is_file(), "{name}");
        }
        let (code, out, err) = run(&["config", "check", "--config", "handfast.toml"]);
        assert_eq!(code, 0, "{out}{err}");
        let (code, out, err) = run(&["saga", "test", "order.yaml", "--cases", "cases.yaml"]);
        assert!(code == 0 && out.contains("3 passed"), "{out}{err}");
        let readme = fs::read_to_string(directory.path().join("README.md")).unwrap();
        let add_sdk = readme.split("```").nth(1).unwrap();
        assert!(add_sdk.contains("CHECKOUT/sdks") && TUTORIAL.contains(add_sdk), "{add_sdk}");
    }
}

#[test]
fn the_java_project_names_this_version_of_the_sdk() {
    let (_, sdk) =
        include_str!("../../templates/java/pom.xml").split_once("handfast-core").unwrap();
    assert_eq!(sdk.split(['<', '>']).nth(4), Some(env!("CARGO_PKG_VERSION")));
}

#[test]
fn the_go_project_needs_no_newer_go_than_the_sdk() {
    let version = |module: &'static str| module.lines().find(|line| line.starts_with("go "));
    let sdk = version(include_str!("../../../../sdks/go/go.mod"));
    assert_eq!(version(include_str!("../../templates/go/go.mod")), sdk);
}

#[test]
fn nothing_is_written_beside_a_file_of_the_same_name_or_with_other_flags() {
    for (name, flag, said) in [
        ("order.yaml", "--json", "order.yaml is there already"),
        ("shop", "--json", "shop is there already"),
        ("order.yaml", "--overwrite", "cannot be used with"),
        ("notes", "--listen=127.0.0.1:1", "cannot be used with"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(name);
        fs::write(&file, "mine").unwrap();
        let (code, _, err) = run_in(directory.path(), &["init", "--example=go", flag]);
        assert!(code == 2 && err.contains(said), "{err}");
        assert_eq!(fs::read_to_string(file).unwrap(), "mine");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
