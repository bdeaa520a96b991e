//! Transactions that are prepared under ids that the node never gave out.

use handfast_core::id::{BranchId, RunId};
use serde_json::Value as Json;

use super::application::{Connection, MYSQL, POSTGRES, Server, Site};
use crate::{pauses::Pauses, protocols::AMPLE};

/// A node that has worked, and an id of a later start of its cluster.
async fn site(server: Server) -> Option<(Site, BranchId)> {
    let site = Site::new(&[server], &[("recovery_interval_ms", "100")]).await?;
    site.commits("first").await;
    let shown = site.world.get("/v1/transactions/first").await.body;
    let id = BranchId::parse(shown["branches"][0]["id"].as_str().unwrap()).unwrap();
    let run = RunId { epoch: id.run.epoch + 7, ..id.run };
    Some((site, BranchId { run, ..id }))
}

/// Prepares with a row in the marker table for each of these ends of the id. Returns the statement
/// that rolls it back.
async fn prepare(url: &str, id: &BranchId, ends: &[&str]) -> String {
    let rows: Vec<_> = ends.iter().map(|end| format!("('{id}{end}', 'stray')")).collect();
    let mark = format!("INSERT INTO handfast_marker (branch, gid) VALUES {}", rows.join(", "));
    let is_postgres = url.starts_with("postgres");
    // The last part is the format of Handfast's XA ids.
    let format = if is_postgres { "" } else { ",'',18502" };
    let with_id = |verb: &str| format!("{verb} '{id}'{format}");
    let (texts, rollback) = match is_postgres {
        true => (vec!["BEGIN".into(), mark, with_id("PREPARE TRANSACTION")], "ROLLBACK PREPARED"),
        false => {
            let [start, end, prepare] = ["XA START", "XA END", "XA PREPARE"].map(with_id);
            (vec![start, mark, end, prepare], "XA ROLLBACK")
        }
    };
    let mut connection = Connection::to(url).await;
    connection.send(&texts).await.unwrap();
    connection.close().await;
    with_id(rollback)
}

/// Checks the resource until the answer contains a word.
async fn check_says(site: &Site, word: &str) -> Result<(), Json> {
    let mut body = Json::Null;
    let looks = async {
        let pauses = Pauses::start();
        while !body.to_string().contains(word) {
            pauses.wait().await;
            body = site.world.post("/v1/resources/d0:check", "").await.body;
        }
    };
    let came = tokio::time::timeout(AMPLE, looks).await;
    came.map_err(|_| body)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_with_the_rights_of_an_application_does_not_stop_the_node() {
    let (as_node, as_session) = (&[""][..], &["", "_gate"][..]);
    for (server, ends) in [(POSTGRES, as_node), (MYSQL, as_node), (MYSQL, as_session)] {
        let Some((site, id)) = site(server).await else { return };
        let (database, user) = (&site.databases[0], &site.databases[0].table);
        let (scheme, rest) = database.url.split_once("://").unwrap();
        let url = format!("{scheme}://{user}:secret@{}", rest.split_once('@').unwrap().1);
        let (user, login) = match server == POSTGRES {
            true => (user.clone(), "PASSWORD"),
            false => (format!("'{user}'@'127.0.0.1'"), "IDENTIFIED BY"),
        };
        database.run(&format!("CREATE USER {user} {login} 'secret'")).await;
        database.run(&format!("GRANT INSERT ON handfast_marker TO {user}")).await;
        let rollback = prepare(&url, &id, ends).await;
        let reported = check_says(&site, "stray_branches").await;
        if reported.is_ok() {
            site.commits("next").await;
        }
        // It was left alone.
        Connection::to(&database.url).await.send(&[rollback]).await.unwrap();
        assert_eq!(reported, Ok(()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_branch_of_a_node_stops_this_one() {
    for server in [POSTGRES, MYSQL] {
        let Some((site, id)) = site(server).await else { return };
        let url = &site.databases[0].url;
        // As a later start does before its first branch.
        let starts = format!("branch LIKE 'start_{}%'", id.cluster);
        site.databases[0].run(&format!("DELETE FROM handfast_marker WHERE {starts}")).await;
        let rollback = prepare(url, &id, &[""]).await;
        let fenced = check_says(&site, "not_alone").await;
        Connection::to(url).await.send(&[rollback]).await.unwrap();
        assert_eq!(fenced, Ok(()));
    }
}
