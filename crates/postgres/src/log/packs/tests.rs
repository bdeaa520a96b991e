use super::*;

/// The appends of a saga of two steps.
const SAGA: [&[&str]; 3] = [
    &[concat!(
        r#"{"kind":"begun","case":{"run":{"epoch":1,"number":36},"fingerprint":"#,
        r#""3425c0f6ae161d9e1b8bf4191df97ed9a65082f50b129b2783fd36819d7599a9","branches":["#,
        r#"{"name":"one","resource":"noop","vote":"no"},{"name":"two","resource":"noop","#,
        r#""vote":"no"}]},"plan":{"terms":{"timeout_ms":5000,"strict_values":true},"branches":["#,
        r#"{"kind":"step","work":{"calls":{"act":{"method":"POST","path":"/one"},"undo":{"#,
        r#""method":"POST","path":"/one-undo"}}}},{"kind":"step","after":[0],"work":{"calls":{"#,
        r#""act":{"method":"POST","path":"/two"},"undo":{"method":"POST","path":"/two-undo"}}}}],"#,
        r#""calls_after_sync":true}}"#,
    )],
    &[r#"{"kind":"done","branch":0,"output":"{}","tried":{"last_ms":19}}"#],
    &[
        r#"{"kind":"done","branch":1,"output":"{}","tried":{"last_ms":2}}"#,
        r#"{"kind":"decided","decision":"commit"}"#,
        r#"{"kind":"finished"}"#,
    ],
];

fn strings(records: &[&str]) -> Vec<String> {
    records.iter().copied().map(String::from).collect()
}

/// Numbers below a bound, the same in each run.
fn numbers(mut state: u64) -> impl FnMut(usize) -> usize {
    move |bound| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % bound
    }
}

#[test]
fn the_dictionary_is_that_of_the_stored_packs() {
    assert_eq!((DICTIONARY.len(), crc32fast::hash(&DICTIONARY)), (1_725, 4_276_266_238));
}

#[test]
fn a_saga_takes_three_rows_and_less_than_half_of_its_text() {
    let rows = SAGA.map(|records| pack_first(&strings(records)));
    assert_eq!(rows.each_ref().map(|(_, count)| *count), [1, 1, 3]);
    let packed: usize = rows.iter().map(|(body, _)| body.len()).sum();
    assert!(2 * packed < SAGA.concat().concat().len(), "{packed}");
}

#[test]
fn any_records_come_back_from_packs_within_their_limits() {
    let pieces = ["", "{}", "\0", "\n", "\u{f7}\u{ff}\u{10ffff}", SAGA[0][0], SAGA[2][2]];
    let mut below = numbers(1);
    for _ in 0..200 {
        let count = 1 + below(20);
        let record = |_| pieces[below(pieces.len())].repeat([1, 1, 2, 40][below(4)]);
        let records: Vec<_> = (0..count).map(record).collect();
        let mut read = Vec::new();
        while read.len() < count {
            let (body, packed) = pack_first(&records[read.len()..]);
            let unpacked = unpack(&body).unwrap().records;
            assert_eq!(unpacked.len(), packed);
            assert!(packed == 1 || packed <= RECORDS_MAX && unpacked.concat().len() <= BYTES_MAX);
            read.extend(unpacked);
        }
        assert_eq!(read, records);
    }
}

#[test]
fn a_pack_that_is_cut_off_or_miscounted_is_damaged() {
    let (body, _) = pack_first(&strings(SAGA[2]));
    for length in 1..body.len() {
        assert_eq!(unpack(&body[..length]), None, "{length}");
    }
    assert_eq!(unpack(&[&[body[0] + 1], &body[1..]].concat()), None);
    assert_eq!(unpack(&[&body[..1], &[0xFF; 4], &body[5..]].concat()), None);
    let position = [&[POSITION_TAG][..], &7_u64.to_be_bytes()].concat();
    assert_eq!(unpack(&[position.repeat(2), body.clone()].concat()), None);
    assert_eq!(unpack(&[position.repeat(3), body].concat()).unwrap().positions, [7; 3]);
}

#[test]
fn changed_bytes_never_change_the_number_of_records() {
    let (body, _) = pack_first(&strings(SAGA[2]));
    let mut below = numbers(2);
    for _ in 0..2_000 {
        let mut changed = body.clone();
        changed[1 + below(body.len() - 1)] = below(256) as u8;
        assert!(unpack(&changed).is_none_or(|it| it.records.len() == 3));
    }
}
