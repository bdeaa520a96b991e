//! The settings of a node with a store.

use handfast_node::config::{Config, ConfigError, StoreConfig};

const STORE: (&str, &str) = ("store.url", "postgres://hf:hush@127.0.0.1:1/hf");

fn flags(flags: &[(&str, &str)]) -> Vec<(String, String)> {
    flags.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
}

fn keys(error: &ConfigError) -> Vec<&str> {
    assert!(!error.to_string().contains("hush"), "{error}");
    error.0.iter().map(|fault| &*fault.key).collect()
}

#[test]
fn wrong_settings_are_named() {
    for (given, key) in [
        (&[STORE, ("data_dir", "d")][..], "data_dir"),
        (&[("store.durability", "single")], "store.durability"),
        (&[("advertise", "http://127.0.0.1:7400")], "advertise"),
        (&[("store.url", "mysql://hf:hush@127.0.0.1/hf")], "store.url"),
        (&[("store.url", "postgres://hf:hush/x@127.0.0.1/hf")], "store.url"),
        (&[("store.url", "")], "store.url"),
        (&[STORE, ("advertise", "127.0.0.1:7400")], "advertise"),
        (&[STORE, ("advertise", "http://0.0.0.0:7400")], "advertise"),
        (&[STORE, ("advertise", "http://127.0.0.1:7400/v1")], "advertise"),
        (&[STORE, ("node_name", "a b")], "node_name"),
    ] {
        let error = Config::load_with_store(None, std::iter::empty(), &flags(given)).unwrap_err();
        assert_eq!(keys(&error), [key], "{given:?}");
    }
}

/// It would run alone, on an empty directory.
#[test]
fn a_program_that_knows_no_store_refuses_one() {
    let variable = flags(&[("HANDFAST_STORE_URL", STORE.1)]).into_iter();
    assert_eq!(keys(&Config::load(None, variable, &[]).unwrap_err()), ["store.url"]);
}

#[test]
fn the_store_is_read_without_the_secrets_of_the_node() {
    let given = flags(&[STORE, ("cluster", "us"), ("resources.bank.secret_file", "/no/such/file")]);
    let store = StoreConfig::load(None, std::iter::empty(), &given).unwrap();
    assert!(!format!("{store:?}").contains("hush"));
    assert_eq!((store.url.expose(), &*store.schema), (STORE.1, "handfast"));
    assert_eq!((store.cluster.unwrap().as_str(), store.accept_unreplicated), ("us", false));
    assert_eq!(keys(&StoreConfig::load(None, std::iter::empty(), &[]).unwrap_err()), ["store.url"]);
}
