//! Nodes from before session leases.

use handfast_postgres::{Member, schema_sql};
use handfast_storage::{Collection, Storage};

use super::{Bed, assert_refused, member, put, refusals::Role};

const AS_MADE_BY_OLDER_PROGRAM: &str = "DROP FUNCTION {s}.refuse_older_node CASCADE";
const TOO_OLD: &str = "needs version 0.4.0, and this node has 0.3.0";

fn of_version(name: &str, version: &str) -> Member {
    Member { version: version.into(), ..member(name) }
}

fn store_lease(owned: &dyn Storage) {
    owned.documents(Collection::State).put(Collection::SESSION_LEASES, b"{}").unwrap();
}

#[test]
fn after_the_first_lease_an_older_node_neither_joins_nor_takes_work() {
    let bed = Bed::new();
    let (new, old) = (bed.node("new"), bed.connect().unwrap());
    bed.sql(AS_MADE_BY_OLDER_PROGRAM);
    new.add_version_triggers().unwrap();
    old.join(of_version("old", "0.3.0")).unwrap();
    old.take_now().unwrap().close().unwrap();

    let owned = new.take_now().unwrap();
    store_lease(&owned);
    let late = bed.connect().unwrap();
    assert_refused(late.join(of_version("late", "0.3.0")), &[TOO_OLD]);
    assert_refused(late.join(of_version("new", "0.3.0")), &[TOO_OLD]);
    late.join(of_version("late", "0.30.0")).unwrap();
    assert!(old.take_now().err().unwrap().to_string().contains(TOO_OLD));
    put(&owned, "still the owner").unwrap();
    new.spread().unwrap();
    assert!(old.join_share().err().unwrap().to_string().contains(TOO_OLD));
}

#[test]
fn an_administrator_adds_the_triggers_if_the_nodes_may_not() {
    let bed = Bed::new();
    let (role, schema) = (Role::new(&bed), schema_sql(&bed.settings.schema));
    bed.sql(&schema);
    bed.sql(
        "GRANT USAGE ON SCHEMA {s} TO {s}; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {s} TO {s}",
    );
    let node = bed.node_at("new", &role.1);
    node.add_version_triggers().unwrap();
    bed.sql(AS_MADE_BY_OLDER_PROGRAM);
    assert_refused(node.add_version_triggers(), &["the last `DO` statement"]);
    bed.sql(&schema[schema.rfind("\nDO ").unwrap()..]);
    node.add_version_triggers().unwrap();
    store_lease(&node.take_now().unwrap());
    assert_refused(node.join(of_version("old", "0.3.0")), &[TOO_OLD]);
}
