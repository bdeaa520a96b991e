//! `handfast search`: what an id from a log belongs to.

use handfast_client::wire::{Found, Searched};

use super::client;
use crate::{
    args::Search,
    exit::{Exit, Failure},
    output::{Output, clean, table},
};

pub async fn run(Search { node, text }: Search, output: &Output) -> Result<Exit, Failure> {
    let searched = client(&node)?.search(&text).await?;
    output.data(&searched, page);
    Ok(match (searched.found.is_empty(), searched.incomplete.is_empty()) {
        (false, _) => Exit::Ok,
        (true, true) => Exit::NotFound,
        (true, false) => Exit::Unknown,
    })
}

fn page(Searched { found, incomplete }: &Searched) -> String {
    let row = |Found { kind, name, scope, by }: &Found| {
        vec![kind.clone(), name.clone(), by.clone(), scope.clone().unwrap_or_default()]
    };
    let list = match found.is_empty() {
        true => "nothing was found".into(),
        false => {
            table(&["KIND", "NAME", "BY", "SCOPE"], &found.iter().map(row).collect::<Vec<_>>())
        }
    };
    let notes = incomplete.iter().map(|note| format!("\n{}", clean(note)));
    list.trim_end().to_owned() + &notes.collect::<String>()
}
