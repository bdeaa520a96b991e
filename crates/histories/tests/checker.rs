//! The checker, on histories that are written by hand or made without a server.

use std::collections::BTreeMap;

use handfast_histories::{
    Anomaly::{self, G0, G1a, G1b, G1c, G2, G2Item, GSingle, Garbled, Stale},
    Key, Shape, Transaction, check,
};

use crate::Random;

const X: Key = Key { resource: "a", shape: Shape::List, number: 0 };
const Y: Key = Key { resource: "b", ..X };
const P: Key = Key { shape: Shape::Set, ..X };
const Q: Key = Key { shape: Shape::Set, ..Y };
const N: Key = Key { shape: Shape::Sum, ..X };

fn committed(appends: &[(Key, u32)], reads: &[(Key, &[u32])]) -> Transaction {
    let reads = reads.iter().map(|(key, elements)| (*key, elements.to_vec())).collect();
    Transaction { committed: true, appends: appends.into(), reads, ..Transaction::default() }
}

fn anomalies(history: &[Transaction]) -> Vec<Anomaly> {
    check(history).into_keys().collect()
}

#[test]
fn writes_in_two_orders_are_g0() {
    let [one, two] = [1, 2].map(|element| committed(&[(X, element), (Y, element)], &[]));
    let last = committed(&[], &[(X, &[1, 2]), (Y, &[2, 1])]);
    assert_eq!(anomalies(&[one, two, last]), [G0]);
}

#[test]
fn an_aborted_write_counts_only_if_it_is_read() {
    let aborted = Transaction { committed: false, ..committed(&[(X, 1)], &[(Y, &[7])]) };
    assert_eq!(anomalies(&[aborted.clone(), committed(&[], &[(X, &[1])])]), [G1a]);
    assert_eq!(anomalies(&[aborted, committed(&[], &[(X, &[])])]), []);
}

#[test]
fn only_a_transaction_itself_may_see_half_of_its_appends() {
    let writer = committed(&[(X, 1), (X, 2)], &[(X, &[1])]);
    assert_eq!(anomalies(std::slice::from_ref(&writer)), []);
    assert!(anomalies(&[writer, committed(&[], &[(X, &[1])])]).contains(&G1b));
}

#[test]
fn two_that_read_each_other_are_g1c() {
    let history = [committed(&[(X, 1)], &[(Y, &[1])]), committed(&[(Y, 1)], &[(X, &[1])])];
    assert_eq!(anomalies(&history), [G1c]);
}

#[test]
fn half_a_transfer_and_a_lost_update_are_g_single() {
    let half = [committed(&[(X, 1), (Y, 1)], &[]), committed(&[], &[(X, &[1]), (Y, &[])])];
    assert_eq!(anomalies(&half), [GSingle, G2Item]);
    let [one, two] = [1, 2].map(|element| committed(&[(X, element)], &[(X, &[])]));
    assert_eq!(anomalies(&[one, two, committed(&[], &[(X, &[1, 2])])]), [GSingle, G2Item]);
}

#[test]
fn write_skew_is_g2_item_and_with_predicates_g2() {
    let skew = |x, y| [committed(&[(x, 1)], &[(y, &[])]), committed(&[(y, 1)], &[(x, &[])])];
    assert_eq!(anomalies(&skew(N, Y)), [G2Item]);
    assert_eq!(anomalies(&skew(P, Q)), [G2]);
}

#[test]
fn a_report_names_the_whole_cycle() {
    let mut history = [
        committed(&[(X, 1)], &[]),
        committed(&[(Y, 1)], &[]),
        committed(&[], &[(X, &[1]), (Y, &[])]),
        committed(&[], &[(X, &[]), (Y, &[1])]),
    ];
    history.iter_mut().zip(["x", "y", "r", "s"]).for_each(|(it, name)| it.name = name.into());
    let cycle = format!("x wr r at {X:?}; r rw y at {Y:?}; y wr s at {Y:?}; s rw x at {X:?}");
    assert_eq!(check(&history), [(G2Item, cycle)].into());
}

#[test]
fn reads_that_no_appends_explain_are_garbled() {
    let writer = committed(&[(X, 1), (X, 2)], &[(X, &[1, 2])]);
    for read in [&[1, 2, 2][..], &[1, 2, 3], &[2, 1]] {
        assert_eq!(anomalies(&[writer.clone(), committed(&[], &[(X, read)])]), [Garbled]);
    }
}

#[test]
fn a_read_must_have_what_was_answered_before_it() {
    let writer = Transaction { answered_at: Some(5), ..committed(&[(X, 1)], &[]) };
    let reader = |at| Transaction { sees_all_before: Some(at), ..committed(&[], &[(X, &[])]) };
    assert_eq!(anomalies(&[writer.clone(), reader(6)]), [Stale]);
    assert_eq!(anomalies(&[writer, reader(4)]), []);
}

#[test]
fn a_serial_history_is_clean_in_whatever_order_it_is_listed() {
    for mut random in (0..50).map(Random) {
        let (mut state, mut history) = (BTreeMap::<Key, Vec<u32>>::new(), Vec::new());
        for element in 0..30 {
            let [read, written] = [(); 2].map(|()| random.pick(&[X, Y, P, Q, N]));
            let one = committed(&[(written, element)], &[(read, state.entry(read).or_default())]);
            history.insert(random.below(history.len() + 1), one);
            state.entry(written).or_default().push(element);
        }
        assert_eq!(anomalies(&history), []);
    }
}
