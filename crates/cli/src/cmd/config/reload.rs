//! `handfast config reload`: makes running nodes read their configuration again.

use std::fmt::Write as _;

use handfast_client::wire::Reloaded;

use crate::{
    args::Node,
    cmd::client,
    exit::{Exit, Failure},
    output::{Output, clean},
};

pub async fn run(node: Node, reason: &str, output: &Output) -> Result<Exit, Failure> {
    // A client would take the first node that answers, and the others would seem to be reloaded.
    if node.server.contains(',') {
        let cure = "run it for each node, with one address in --server";
        return Err(Failure::new(Exit::Usage, "a reload concerns one node").cure(cure));
    }
    let reloaded =
        client(&node)?.because(reason).reload_config().await.map_err(Failure::from).map_err(
            |failure| {
                let is_wrong = failure.code.as_deref() == Some("config_refused");
                Failure { exit: if is_wrong { Exit::No } else { failure.exit }, ..failure }
            },
        )?;
    output.data(&reloaded, page);
    Ok(Exit::Ok)
}

fn page(reloaded: &Reloaded) -> String {
    let mut page = String::from(match reloaded.restart_needed.is_empty() {
        true => "The node runs with the configuration in its files.\n",
        false => "The node is reloaded, but NOT ALL CHANGES APPLY until it is restarted.\n",
    });
    let lists = [
        ("applied", &reloaded.applied),
        ("still starting", &reloaded.starting),
        ("needs a restart", &reloaded.restart_needed),
        ("warning", &reloaded.warnings),
    ];
    for (title, list) in lists {
        for entry in list {
            let _ = writeln!(page, "{title}: {}", clean(entry));
        }
    }
    page
}
