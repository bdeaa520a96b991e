//! Gives a transaction a trace id (W3C Trace Context) if its caller sent none. All calls of the
//! transaction then appear in one trace. The id is a hash of values that the log has anyway, so it
//! needs no record and survives a restart. Calls to services, the node's own spans and the API's
//! views all derive it here.

use std::hash::{DefaultHasher, Hasher};

use handfast_core::{
    id::{BranchId, Cluster, RunId},
    transaction::Known,
    work::Work,
};

/// The `traceparent` (W3C Trace Context) of a transaction whose caller sent none. It is computed
/// from recorded values that no other run has. So all calls of the transaction have the same one,
/// also after a restart, and a repeated request does not differ from the first. It is computed for
/// every call, so it must cost little.
///
/// It is hashed because samplers that keep a part of all traces decide by the bits of the trace id.
/// The flag says "sampled" although nothing has decided that: the usual samplers follow the parent,
/// and would otherwise record nothing of the trace.
pub(crate) fn traceparent(gid: &str, BranchId { cluster, run, .. }: &BranchId) -> String {
    let (trace, parent) = made(cluster.as_str(), *run, gid);
    // By hand, because `format!` takes four times as long.
    let mut text = *b"00-00000000000000000000000000000000-0000000000000000-01";
    write_hex(&mut text[3..35], &trace.to_be_bytes());
    write_hex(&mut text[36..52], &parent.to_be_bytes());
    String::from_utf8(text.into()).expect("it is ASCII")
}

pub(super) fn write_hex(field: &mut [u8], bytes: &[u8]) {
    for (pair, byte) in field.as_chunks_mut().0.iter_mut().zip(bytes) {
        *pair = [byte >> 4, byte & 15].map(|half| b"0123456789abcdef"[usize::from(half)]);
    }
}

/// The trace id that is made for a run, and the id of its transaction's span.
pub(crate) fn made(cluster: &str, run: RunId, gid: &str) -> (u128, u64) {
    let [high, low, span] = [0_u8, 1, 2].map(hashes(cluster, run, gid));
    // An id of zeros is invalid.
    (u128::from(high) << 64 | u128::from(low.max(1)), span.max(1))
}

/// For each part the hash of `(part, cluster, run, gid)`. One write costs half as much as seven.
fn hashes(cluster: &str, run: RunId, gid: &str) -> impl FnMut(u8) -> u64 {
    let mut bytes = Vec::with_capacity(cluster.len() + gid.len() + 15);
    bytes.push(0);
    bytes.extend(cluster.as_bytes());
    bytes.push(0xff);
    bytes.extend(&run.epoch.to_ne_bytes());
    bytes.extend(&run.number.to_ne_bytes());
    bytes.extend(gid.as_bytes());
    bytes.push(0xff);
    move |part| {
        bytes[0] = part;
        let mut hasher = DefaultHasher::new();
        hasher.write(&bytes);
        hasher.finish()
    }
}

/// Whether this trace id is the one that is made for a run.
pub(crate) fn is_made_for(id: u128, cluster: &str, run: RunId, gid: &str) -> bool {
    let mut hashed = hashes(cluster, run, gid);
    let mut half = |part| u128::from(hashed(part));
    half(0) == id >> 64 && half(1).max(1) == id & u128::from(u64::MAX)
}

/// The trace id of a transaction; `None` if its caller sent none and it calls no service.
pub(crate) fn trace_id(gid: &str, cluster: &Cluster, known: &Known) -> Option<String> {
    let plan = known.plan.as_ref()?;
    if let Some(callers) = plan.terms.trace_id() {
        return Some(callers.into());
    }
    let calls = plan.branches.iter().any(|planned| matches!(planned.work, Work::Calls(_)));
    let branch = BranchId { cluster: cluster.clone(), run: known.run, index: 0 };
    let made = (calls || plan.terms.ask.is_some()).then(|| traceparent(gid, &branch))?;
    made.split('-').nth(1).map(String::from)
}

#[cfg(test)]
mod tests {
    use handfast_core::transaction::Index;

    use super::*;

    #[test]
    fn a_run_keeps_the_trace_id_that_earlier_versions_made() {
        let (run, mut hasher) = (RunId { epoch: 3, number: 70_000 }, DefaultHasher::new());
        std::hash::Hash::hash(&(2_u8, "test", run, "order-1"), &mut hasher);
        assert_eq!(hashes("test", run, "order-1")(2), hasher.finish());
    }

    #[test]
    fn a_made_traceparent_is_one_for_each_run_and_not_for_each_branch() {
        let of = |gid: &str, number: u64, index: Index| {
            let cluster = Cluster::new("test").unwrap();
            let run = RunId { epoch: 1, number };
            traceparent(gid, &BranchId { cluster, run, index })
        };
        let made = of("a", 1, 0);
        assert_eq!(made, of("a", 1, 5));
        assert_ne!(made[3..35], of("a", 2, 0)[3..35]);
        assert_ne!(made[3..35], of("b", 1, 0)[3..35]);
        assert_ne!(made[3..19], made[19..35]);
        let (trace, parent) = super::made("test", RunId { epoch: 1, number: 1 }, "a");
        assert_eq!(made, format!("00-{trace:032x}-{parent:016x}-01"));
    }
}
