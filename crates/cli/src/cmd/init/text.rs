//! The text of a first configuration.

use std::fmt::Write as _;

use super::plan::{Place, Plan, SUBJECTS_KEY, TOKENS};

const HEAD: &str = "\
# The settings of a Handfast node; docs/settings.md lists them all.
# Flags and HANDFAST_ variables override them. `handfast config check` finds errors.
# A relative path is looked for in the working directory, and then beside this file.
";
const NO_RESOURCES: &str = "
# Each database, service, broker or shard that takes part has a section.
# [resources.bank]
# url = \"postgres://handfast@127.0.0.1/bank\"
# secret_file = \"bank.password\"
";
/// `may_decide` stays off, because with it one database's outage locks rows in another.
const BLOCKS: &str = "\
# Lets a transaction block without a gid begin without a request to the node.
session_leases = true
# Faster still, but if this database fails, rows in the block's other one stay locked until it is
# back. First read \"Make blocks faster\" in docs/guide/databases.md.
# may_decide = true
";

pub fn configuration(plan: &Plan) -> String {
    let mut text = format!(
        "{HEAD}
# Marks this node's branches in the databases. Give each environment its own name.
{}

# 0.0.0.0:7400 serves other machines, too. That needs [tls], or a mesh that encrypts and this:
# allow_remote_without_tls = true
listen = {}

# Finished transactions are kept this long. It must be longer than any caller retries.
# retention_ms = {}
",
        setting("cluster", plan.cluster.as_deref(), "production"),
        quoted(&plan.listen),
        handfast_node::config::table::find("retention_ms").map_or("", |it| it.default),
    );
    text += &match &plan.data_dir {
        Some(directory) => format!(
            "\n# Needs a disk that keeps what was synced. Never start a copy of it.\n\
             data_dir = {}\n",
            quoted(directory)
        ),
        None => "\n# Where the other nodes reach this one.\n\
                 # advertise = \"https://node1.internal:7400\"\n"
            .into(),
    };
    let (cert, key) = plan.tls.clone().unzip();
    let _ = write!(
        text,
        "\n# Keeps tokens secret on their way from other machines.\n[tls]\n{}\n{}\n",
        setting("cert_file", cert.as_deref(), "node.pem"),
        setting("key_file", key.as_deref(), "node.key"),
    );
    for (name, role, whom) in TOKENS {
        let _ = write!(
            text,
            "\n# {whom}\n[auth.tokens.{name}]\nrole = \"{role}\"\ntoken_file = \"{name}.token\"\n"
        );
    }
    text.extend(plan.places.iter().map(section));
    if plan.places.iter().all(|place| place.is_store) {
        text += NO_RESOURCES;
    }
    text
}

fn section(place: &Place) -> String {
    let Place { name, address, .. } = place;
    let mut text = match place.is_store {
        true => {
            "\n# All nodes of the cluster need the same settings and secrets.\n[store]\n".into()
        }
        false if name.contains([':', '.']) => format!("\n[resources.{}]\n", quoted(name)),
        false => format!("\n[resources.{name}]\n"),
    };
    let file = format!("{name}.password");
    let secret = setting("secret_file", place.password.as_ref().map(|_| &*file), &file);
    let _ = write!(text, "url = {}\n{secret}\n", quoted(&address.url));
    if address.database.is_some() {
        text += "# Another machine is reached with verified TLS. To trust your own authority:\n\
                 # ca_file = \"ca.pem\"\n";
    } else if address.url.starts_with("service+") {
        text += "# While this path fails, the service is not called.\n\
                 # health_path = \"/healthz\"\n\
                 # Lets the service check that a call is from this node.\n\
                 # signing_secret_file = \"signing.key\"\n";
    }
    if address.database.is_some() && !place.is_store {
        text += BLOCKS;
    }
    if place.is_store {
        let _ = write!(
            text,
            "# Keep a copy of this key outside the store. Without it, no node starts.\n\
             subjects_key_file = \"{SUBJECTS_KEY}\"\n\
             # If the storage below PostgreSQL replicates each commit, as on Amazon Aurora:\n\
             # durability = \"replicated_storage\"\n\
             # For a trial only: accepts a store without a synchronous standby.\n\
             # durability = \"single\"\n"
        );
    }
    text
}

/// A line with the value, or a comment with the example.
fn setting(key: &str, value: Option<&str>, example: &str) -> String {
    let sign = if value.is_some() { "" } else { "# " };
    format!("{sign}{key} = {}", quoted(value.unwrap_or(example)))
}

/// A string of TOML.
fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() => format!("\\u{:04X}", u32::from(c)),
        c => c.into(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}
