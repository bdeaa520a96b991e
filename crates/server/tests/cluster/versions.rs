//! A cluster whose nodes have different versions.

use serde_json::json;

use super::nodes::Store;
use crate::sessions::application::Connection;

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_a_node_from_before_the_leases_gives_none() {
    let Some(store) = Store::new() else { return };
    let node = store.node("new", &[]).await;
    let (mut database, nodes) =
        (Connection::to(&store.url).await, format!("{}.node", store.schema));
    // A store that this program has made would refuse the row.
    let admit = format!("DROP FUNCTION {}.refuse_unmigrated_node CASCADE", store.schema);
    database.send(&[admit]).await.unwrap();
    let add = format!(
        "INSERT INTO {nodes} (name, address, version, format_max, seen_at) \
         VALUES ('old', 'http://{}', '0.3.0', 2, now() + interval '1 hour')",
        crate::requests::nowhere()
    );
    let remove = format!("DELETE FROM {nodes} WHERE name = 'old'");
    for (change, code) in [(add, "no_session_lease"), (remove, "unknown_resource")] {
        database.send(&[change]).await.unwrap();
        let mut answer = None;
        // On a machine that stalls, the store's answer is too late for a lease.
        for _ in 0..50 {
            let wanted = json!({ "resources": ["nowhere"] });
            if answer.insert(node.post("/v1/session-leases", wanted).await).said().1 == code {
                break;
            }
        }
        assert_eq!(answer.unwrap().said().1, code);
    }
    node.stop().await;
}
