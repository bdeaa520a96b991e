//! Stores that cannot be used, and the least that one needs.

use std::{fs, thread};

use handfast_core::id::Cluster;
use handfast_log::{Change, ListQuery, Log as _, LogError};

use super::bed::{
    Bed, append, batch, change, open, own_server, run, settings, shared_url, until, unusable,
};
use crate::{StoreSettings, database::Database, schema, schema_sql};

fn prepare(settings: &StoreSettings) -> Result<schema::Meta, LogError> {
    schema::prepare(&Database::new(settings)?)
}

#[test]
fn another_cluster_a_newer_format_and_bad_settings_are_refused() {
    let bed = Bed::new();
    let with = |change: fn(&mut StoreSettings)| {
        let mut settings = bed.0.settings().clone();
        change(&mut settings);
        unusable(prepare(&settings))
    };
    let error = with(|it| it.cluster = Cluster::new("bank").ok());
    assert!(error.contains("belongs to cluster `shop`, the settings say `bank`"), "{error}");
    assert!(with(|it| it.schema = "a\"b".into()).contains("`store.schema` must have"));
    assert!(with(|it| it.url.push_str("_absent")).contains("Create the database"));
    let isolation = with(|it| it.url += "?options=-cdefault_transaction_isolation%3Dserializable");
    assert!(isolation.contains("read committed"), "{isolation}");
    run(&bed.0, "UPDATE {s}.meta SET format = 3");
    assert!(with(|_| ()).contains("it has format 3"));
}

#[test]
fn nodes_that_start_together_make_one_store() {
    let settings = StoreSettings { cluster: None, ..settings(&shared_url()) };
    let metas = thread::scope(|scope| {
        let nodes = [(); 3].map(|()| scope.spawn(|| prepare(&settings).unwrap()));
        nodes.map(|node| node.join().unwrap())
    });
    let _bed = Bed::with(&settings);
    assert!(metas.iter().all(|it| (it.id, &it.cluster) == (metas[0].id, &metas[0].cluster)));
}

#[test]
fn a_read_only_store_and_a_full_disk_are_waited_for() {
    let bed = Bed::new();
    let read_only = bed.through(|it| it.url += "?options=-cdefault_transaction_read_only%3Don");
    let error = schema::prepare(&read_only).map(drop).unwrap_err();
    assert!(matches!(error, LogError::Unavailable { .. }), "{error}");
    assert!(error.to_string().contains("it is read-only"), "{error}");
    run(
        &bed.0,
        "CREATE FUNCTION {s}.no_room() RETURNS trigger LANGUAGE plpgsql AS \
         $$ BEGIN RAISE disk_full; END $$; \
         CREATE TRIGGER no_room BEFORE INSERT ON {s}.record EXECUTE FUNCTION {s}.no_room()",
    );
    let tenure = bed.take();
    let mut log = open(&tenure);
    let appending = thread::spawn(move || append(&mut *log, "a"));
    until("it waits", || tenure.availability().is_err());
    assert!(tenure.availability().unwrap_err().to_string().contains("its disk is full"));
    run(&bed.0, "DROP TRIGGER no_room ON {s}.record");
    assert_eq!(appending.join().unwrap().unwrap(), 1);
}

#[test]
fn a_role_needs_its_password_and_few_rights_in_a_database_of_any_encoding() {
    let server = own_server();
    let hba = "host all postgres 127.0.0.1/32 trust\nhost all node 127.0.0.1/32 scram-sha-256\n";
    fs::write(server.directory().join("data/pg_hba.conf"), hba).unwrap();
    let admin = Database::new(&settings(&server.url)).unwrap();
    run(&admin, "CREATE ROLE node LOGIN PASSWORD 'right-word'; SELECT pg_reload_conf()");
    run(&admin, "CREATE DATABASE old ENCODING 'LATIN1' TEMPLATE template0");
    let url = format!("{}/old", server.url.rsplit_once('/').unwrap().0);
    let mut node = settings(&url.replace("postgres@", "node:wrong-word@"));
    let admin = Database::new(&StoreSettings { url, ..node.clone() }).unwrap();
    until("the password counts", || unusable(prepare(&node)).contains("password"));
    assert!(!unusable(prepare(&node)).contains("wrong-word"));
    node.secret = Some("right-word".into());
    assert!(unusable(prepare(&node)).contains("permission denied for database"));

    // A schema of its own is enough.
    run(&admin, "CREATE SCHEMA own AUTHORIZATION node");
    prepare(&StoreSettings { schema: "own".into(), ..node.clone() }).unwrap();

    run(&admin, &schema_sql(&node.schema));
    assert!(unusable(prepare(&node)).contains("grant USAGE"));
    run(
        &admin,
        "GRANT USAGE ON SCHEMA {s} TO node; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {s} TO node",
    );
    let bed = Bed::with(&node);
    let (mut log, name) = (open(&bed.take()), "雪\0'\\");
    let mut odd = Change { records: vec!["\"雪\0\"".into()], ..change(name) };
    odd.summary.label = "!雪\0 at:雪\0\\".into();
    log.append(&batch([odd]), 1).unwrap();
    let reader = log.reader();
    assert_eq!(log.read(name).unwrap()[0].body, "\"雪\0\"");
    assert_eq!(reader.marked("!雪\0").unwrap().as_deref(), Some(name));
    assert_eq!(reader.count_open("at:雪").unwrap(), [("\0\\".into(), 1)].into());
    let (prefix, label) = (Some("雪\0".into()), Some("at:雪\0\\".into()));
    let query = ListQuery { prefix, label, limit: 9, ..ListQuery::default() };
    assert_eq!(reader.list(&query).unwrap().lines[0].name, name);
}
