//! The outer key.

use std::ops::ControlFlow;

use handfast_events::{
    NodeStore, Store,
    store::{From, ReadError},
    tables::TableStore,
    transfer::EventItem,
};
use handfast_log::LogError;
use handfast_participants::Secret;
use handfast_storage::StoreName;

use super::{
    append,
    bed::{Bed, Place, run, take_over},
    event,
};
use crate::{events::EventTables, outer_key};

/// Opens the subjects with a present and an old key, each named by a letter, or by `-` for none.
fn open(place: &Place, keys: &str) -> Result<TableStore, LogError> {
    let secret =
        |at: usize| (&keys[at..=at] != "-").then(|| Secret::Text(keys[at..=at].repeat(32)));
    let database = place.with(|settings| {
        (settings.subjects_key, settings.old_subjects_key) = (secret(0), secret(1));
    });
    // A node checks before it takes over, and the owner again. Both must refuse the same.
    let checked = outer_key::check(&database).err().map(|error| error.to_string());
    let tables = EventTables::open(&take_over(&database), StoreName::Subjects);
    assert!(checked.is_none() || checked == tables.as_ref().err().map(ToString::to_string));
    assert!(checked.is_some() || !refusal(&tables).contains("this node has"));
    TableStore::open(tables?)
}

fn refusal<T>(result: &Result<T, LogError>) -> String {
    result.as_ref().err().map(ToString::to_string).unwrap_or_default()
}

fn key_of(store: &dyn Store, subject: &str) -> Result<Vec<u8>, ReadError> {
    let mut key = Vec::new();
    store.read_stream(subject, From::Up(1), 1, &mut |event| {
        key = event.data.to_vec();
        ControlFlow::Continue(())
    })?;
    Ok(key)
}

const PLAIN: &str = "subjects_event WHERE position('secret'::bytea IN data) > 0";

#[test]
fn keys_are_encrypted_and_a_node_without_the_outer_key_is_refused() {
    let Some(bed) = Bed::new() else { return };
    let place = bed.place(StoreName::Subjects);
    append(&open(&place, "--").unwrap(), vec![event("ada", b"secret 1")]);
    assert_eq!(place.count(PLAIN), 1);
    append(&open(&place, "a-").unwrap(), vec![event("bob", b"secret 2")]);
    assert_eq!(place.count(PLAIN), 0);
    for (keys, wanted) in
        [("--", "has none"), ("b-", "this node has"), ("bc", " and "), ("-a", "no new one")]
    {
        let refusal = refusal(&open(&place, keys));
        assert!(refusal.contains(wanted) && !refusal.contains("aaaaaaaa"), "{keys}: {refusal}");
    }
    let short = place.with(|settings| settings.subjects_key = Some(Secret::Text("a".repeat(31))));
    assert!(refusal(&outer_key::check(&short)).contains("it has 31 bytes"));

    let store = std::sync::Arc::new(open(&place, "a-").unwrap());
    assert_eq!(
        ["ada", "bob"].map(|name| key_of(&*store, name).unwrap()),
        [b"secret 1", b"secret 2"]
    );
    let mut export = store.export().unwrap();
    let item = export.next().and_then(|_head| export.next()).unwrap();
    assert!(matches!(item, Some(EventItem::Event { event, .. }) if event.data == b"secret 1"));
}

#[test]
fn a_key_that_was_changed_or_moved_is_an_error() {
    let Some(bed) = Bed::new() else { return };
    let place = bed.place(StoreName::Subjects);
    let store = open(&place, "a-").unwrap();
    append(&store, vec![event("ada", b"secret 1"), event("bob", b"secret 2")]);
    let copy = "UPDATE {s}.subjects_event SET data = \
                (SELECT data FROM {s}.subjects_event WHERE position = 1)";
    run(&place.database, copy);
    assert_eq!(key_of(&store, "ada").unwrap(), b"secret 1");
    assert!(key_of(&store, "bob").unwrap_err().to_string().contains("does not decrypt"));
}

#[test]
fn a_change_of_the_key_goes_on_where_it_has_stopped() {
    let Some(bed) = Bed::new() else { return };
    let place = bed.place(StoreName::Subjects);
    let store = open(&place, "a-").unwrap();
    for names in [0..1_000, 1_000..1_500] {
        append(
            &store,
            names.map(|n| event(&n.to_string(), format!("secret {n}").as_bytes())).collect(),
        );
    }
    // Subject 0 is forgotten but not erased yet, and damage stops the change on its second page.
    run(&place.database, "UPDATE {s}.event_stream SET first = 2 WHERE name = '0'");
    let flip = "UPDATE {s}.subjects_event SET data = set_bit(data, 0, 1 - get_bit(data, 0)) \
                WHERE position = 1200";
    run(&place.database, flip);
    assert!(refusal(&open(&place, "ba")).contains("position 1200"));
    run(&place.database, flip);
    let keys_in_use = || {
        let sql = "SELECT DISTINCT key_id FROM {s}.subjects_event WHERE key_id IS NOT NULL";
        place.database.query(sql, &[]).unwrap().len()
    };
    assert_eq!(keys_in_use(), 2);
    assert_eq!(place.count("subjects_event WHERE position = 1 AND data = ''"), 1);
    for keys in ["a-", "b-", "cb"] {
        assert!(refusal(&open(&place, keys)).contains("is not finished"), "{keys}");
    }

    open(&place, "ba").unwrap();
    assert_eq!((keys_in_use(), place.count("outer_key"), place.count(PLAIN)), (1, 1, 0));
    assert!(refusal(&open(&place, "a-")).contains("this node has"));
    let store = open(&place, "b-").unwrap();
    for n in [1, 999, 1_000, 1_199, 1_499] {
        assert_eq!(key_of(&store, &n.to_string()).unwrap(), format!("secret {n}").as_bytes());
    }
}

#[test]
fn the_documented_statements_give_up_a_lost_outer_key() {
    let Some(bed) = Bed::new() else { return };
    let place = bed.place(StoreName::Subjects);
    append(&open(&place, "a-").unwrap(), vec![event("ada", b"secret 1")]);
    let page = include_str!("../../../../../docs/reference/forgetting.md");
    let sql = page.split("```sql").nth(1).unwrap().split("```").next().unwrap();
    run(&place.database, &format!("SET search_path = {{s}}; {sql}"));
    let store = open(&place, "b-").unwrap();
    assert_eq!(append(&store, vec![event("ada", b"secret 2")]), 1);
    assert_eq!(key_of(&store, "ada").unwrap(), b"secret 2");
}
