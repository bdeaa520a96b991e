//! Locks as text.

use std::fmt::Write as _;

use handfast_client::wire::{Lock, LockHolder, LockMode, LockWaiter, LockWaits, Permits};

use crate::output::{ago, clean, now_ms, span, table};

pub fn list(locks: &[Lock]) -> String {
    if locks.is_empty() {
        return "no lock is held".into();
    }
    let now = now_ms();
    let rows = locks.iter().flat_map(|lock| {
        lock.holders.iter().map(move |holder| {
            vec![
                lock.name.clone(),
                owner(&holder.owner, holder.transaction),
                mode(holder.mode),
                ago(holder.granted_at_ms, now),
                ends(holder),
                lock.waiting.to_string(),
            ]
        })
    });
    let head = ["LOCK", "HOLDER", "MODE", "GRANTED", "ENDS UNLESS RENEWED", "WAITING"];
    table(&head, &rows.collect::<Vec<_>>())
}

pub fn lock(lock: &Lock) -> String {
    let now = now_ms();
    let mut text = format!("{}\n\n", clean(&lock.name));
    if lock.holders.is_empty() {
        text.push_str("  nobody holds it\n");
    }
    for holder in &lock.holders {
        let LockHolder { token, granted_at_ms, .. } = holder;
        let name = clean(&owner(&holder.owner, holder.transaction));
        let _ = match holder.lost {
            true => writeln!(text, "  {name} {}", ends(holder)),
            false => writeln!(
                text,
                "  {name} holds it ({}), granted {}; ends {}; token {token}",
                mode(holder.mode),
                ago(*granted_at_ms, now),
                ends(holder),
            ),
        };
    }
    for (place, waiter) in lock.queue.iter().enumerate() {
        let _ = writeln!(text, "  {}. {}", place + 1, waits_for(waiter));
    }
    let shown = lock.queue.len() as u64;
    if lock.waiting > shown {
        let _ = writeln!(text, "  and {} more", lock.waiting - shown);
    }
    if !lock.history.is_empty() {
        let rows = lock.history.iter().map(|past| {
            vec![
                owner(&past.owner, past.transaction),
                past.token.to_string(),
                ago(past.granted_at_ms, now),
                span(past.ended_at_ms.saturating_sub(past.granted_at_ms)),
                past.end.replace('_', " "),
                past.why.clone().unwrap_or_default(),
            ]
        });
        let head = ["HELD BY", "TOKEN", "GRANTED", "FOR", "END", "WHY"];
        let _ = write!(text, "\n{}", table(&head, &rows.collect::<Vec<_>>()));
    }
    text
}

pub fn waits(waits: &LockWaits) -> String {
    if waits.waits.is_empty() {
        return "nobody waits".into();
    }
    let rows = waits.waits.iter().map(|wait| {
        let holders = wait.holders.iter().map(|holder| owner(&holder.owner, holder.transaction));
        let LockWaiter { transaction, waiting_ms, .. } = wait.waiter;
        vec![
            owner(&wait.waiter.owner, transaction),
            wait.lock.clone(),
            holders.collect::<Vec<_>>().join(", "),
            waiting_ms.map_or("its caller is gone".into(), span),
        ]
    });
    table(&["WAITER", "WAITS FOR", "HELD BY", "FOR"], &rows.collect::<Vec<_>>())
}

fn waits_for(waiter: &LockWaiter) -> String {
    let name = clean(&owner(&waiter.owner, waiter.transaction));
    match waiter.waiting_ms {
        Some(ms) => format!("{name} waits ({}), for {}", mode(waiter.mode), span(ms)),
        None => format!("{name} waited; its caller is gone"),
    }
}

fn owner(name: &str, is_transaction: bool) -> String {
    if is_transaction { format!("transaction {name}") } else { name.into() }
}

fn mode(mode: LockMode) -> String {
    match mode {
        LockMode::Exclusive => "exclusive".into(),
        LockMode::Shared => "shared".into(),
        LockMode::Permits(Permits { permits, of }) => format!("{permits} of {of}"),
    }
}

fn ends(holder: &LockHolder) -> String {
    match (holder.lost, holder.expires_in_ms) {
        (true, left) => format!("lost it; free in {}", span(left.unwrap_or_default())),
        (false, Some(left)) => format!("in {}", span(left)),
        (false, None) => "with the transaction".into(),
    }
}
