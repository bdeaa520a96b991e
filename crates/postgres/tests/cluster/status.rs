//! The list of nodes.

use handfast_postgres::{FORMAT, NodeRole, Store};
use handfast_storage::Storage as _;

use super::{ADMIT_OLDER_NODES, Bed, member, until};

fn roles(store: &Store) -> Vec<(String, NodeRole)> {
    store.status().unwrap().nodes.into_iter().map(|it| (it.member.name, it.role)).collect()
}

#[test]
fn the_status_tells_nodes_owner_and_health() {
    let bed = Bed::new();
    let (a, b) = (bed.node("a"), bed.node("b"));
    assert_eq!(a.status().map(|it| (it.epoch, it.owner)).unwrap(), (0, None));
    let owned = b.take_now().unwrap();
    let status = a.status().unwrap();
    assert_eq!((status.epoch, status.owner), (1, Some(member("b"))));
    assert_eq!((status.format, &*status.cluster), (1, a.cluster().as_str()));
    assert!(bed.settings.url.contains(&format!("@{}/", status.health.primary)));
    assert_eq!(status.health.version, bed.sql("SHOW server_version"));
    assert_eq!(roles(&a), [("a".into(), NodeRole::Standby), ("b".into(), NodeRole::Owner)]);

    owned.close().unwrap();
    b.leave();
    assert_eq!(a.status().unwrap().owner, None);
    assert_eq!(roles(&a), [("a".into(), NodeRole::Standby)]);
}

#[test]
fn a_dead_node_is_shown_holds_no_format_back_and_is_removed() {
    let bed = Bed::new();
    let a = bed.node("a");
    let set = |change: &str| bed.sql(&format!("UPDATE {{s}}.node SET {change} WHERE name = 'old'"));
    bed.sql(ADMIT_OLDER_NODES);
    bed.sql("INSERT INTO {s}.node VALUES ('old', '', '', 0, now() + interval '1 hour')");
    assert_eq!(a.status().unwrap().format_readable, 0);
    set("seen_at = now() - interval '1 minute'");
    assert_eq!(roles(&a)[1], ("old".into(), NodeRole::Dead));
    assert_eq!(a.status().unwrap().format_readable, FORMAT);
    set("seen_at = now() - interval '11 minutes'");
    until(|| (roles(&a) == [("a".into(), NodeRole::Standby)]).then_some(()));
}
