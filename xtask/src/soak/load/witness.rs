//! Notes the end of a transaction before the cluster forgets it.

use std::{sync::atomic::Ordering, thread, time::Duration};

use serde_json::Value;

use super::Load;
use crate::soak::{history::End, http};

/// The questions within one retention. Some reach a node that does not answer.
const QUESTIONS: u32 = 8;
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// Asks one node after the other, until the transaction has ended or the load stops.
pub fn watch(load: &Load, gid: String, retention: Duration) {
    for turn in (0..).take_while(|_| !load.stop.load(Ordering::SeqCst)) {
        thread::sleep(retention / QUESTIONS);
        if let Some(end) = ask(load, &gid, turn) {
            load.ends.lock().insert(gid, end);
            return;
        }
    }
}

fn ask(load: &Load, gid: &str, turn: usize) -> Option<End> {
    let (_, node) = *load.nodes.lock().iter().cycle().nth(turn)?;
    let socket = http::connect(node).ok()?;
    socket.set_read_timeout(Some(ANSWER_WITHIN)).ok()?;
    End::of(&http::send(socket, &format!("GET /v1/transactions/{gid}"), &Value::Null).ok()?.body)
}
