//! Times of `until`.

use chrono::{DateTime, FixedOffset};
use handfast_saga::{WAIT_MS_MAX, check_until, span, time_ms};
use handfast_wire::Branch;
use serde_json::json;

use crate::Random;

const NINE_MS: u64 = 1_896_080_400_000;

#[test]
fn a_time_needs_a_zone_and_is_never_rounded_down() {
    for (text, ms) in [
        ("2030-01-31T09:00:00Z", NINE_MS),
        ("2030-01-31t10:00:00+01:00", NINE_MS),
        ("2030-01-31 10:00:00+01", NINE_MS),
        ("2030-01-31T03:30:00-0530", NINE_MS),
        ("2030-01-31T09:00:00.000001Z", NINE_MS + 1),
        ("1960-01-01T00:00:00Z", 0),
    ] {
        assert_eq!(time_ms(text), Ok(ms), "{text}");
    }
    for (text, said) in [
        ("2030-01-31T09:00:00", "has no zone"),
        ("2030-01-31 09:00", "has no zone"),
        ("2030-01-31", "has no time of day"),
        ("30-01-31T09:00:00Z", "is not a time"),
        ("2030-02-30T09:00:00Z", "is not a time"),
        ("1896080400000", "is not a time"),
    ] {
        assert!(time_ms(text).unwrap_err().contains(said), "{text}");
    }
}

#[test]
fn a_time_is_the_same_in_every_zone_and_no_prefix_is_a_later_one() {
    let mut random = Random(3);
    for _ in 0..2000 {
        let ms = random.below(1 << 32) * 1000 + random.below(1000);
        let zone = FixedOffset::east_opt((random.below(105) as i32 - 48) * 900).unwrap();
        let time = DateTime::from_timestamp_millis(ms as i64).unwrap();
        let text = time.with_timezone(&zone).to_rfc3339();
        assert_eq!(time_ms(&text), Ok(ms), "{text}");
        let without_zone = &text[..random.below(text.len() as u64 - 4) as usize];
        assert!(time_ms(without_zone).is_err(), "{without_zone}");
    }
}

#[test]
fn a_time_that_is_known_at_the_beginning_must_be_within_the_next_year() {
    let input = json!({ "day": "2030-01-31", "local": "2030-01-31T09:00:00" });
    let check = |until: &str, now_ms| {
        let checked = check_until(&Branch::wait("w").until(until), Some(&input), now_ms);
        checked.map_err(|fault| format!("{} {}", fault.code, fault.detail))
    };
    for until in ["2030-01-31T09:00:00Z", "{{input.day}}T09:00:00Z"] {
        assert_eq!(check(until, NINE_MS), Ok(()));
        assert_eq!(check(until, NINE_MS - WAIT_MS_MAX), Ok(()));
        let past = "bad_time `until`: \"2030-01-31T09:00:00Z\" was 1 h 30 min ago";
        assert_eq!(check(until, NINE_MS + 5_400_000), Err(past.into()));
        assert!(check(until, NINE_MS - WAIT_MS_MAX - 1).unwrap_err().contains("366 d away"));
    }
    assert!(check("{{input.local}}", 0).unwrap_err().contains("no zone"));
    assert_eq!(check("{{book.at}}", NINE_MS), Ok(()));
    assert_eq!([0, 1500, 259_200_000].map(span), ["0 ms", "1 s 500 ms", "3 d"]);
}
