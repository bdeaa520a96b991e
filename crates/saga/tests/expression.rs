//! Expressions: what they mean, what they may cost, and what is said about wrong ones.

use handfast_saga::Expression;
use serde_json::json;

use crate::Random;

const INPUT: &str = r#"{"n": 3, "price": 19.99, "big": 9007199254740993, "name": "Zoë", "no": null,
    "exact": 12345678901234567890.01, "text": "9.50", "at": "2030-01-31T23:30:00Z", "yes": true,
    "huge": 1e999, "items": [{"price": 0.1, "count": 3}, {"price": 2, "count": 1}]}"#;

fn run(text: &str, input: &str) -> Result<bool, String> {
    let outputs = [
        ("pay", r#"{"total": 59.970}"#),
        ("book-hotel", r#"{"id": 7}"#),
        ("skipped", "null"),
        ("long", r#"{"handfast.omitted": true, "id": 1, "l": {"handfast.omitted": true, "0": 5}}"#),
    ];
    Expression::compile(text)?.evaluate(input, &outputs)
}

fn fails(cases: &[(&str, &str)]) {
    for (text, said) in cases {
        let result = run(text, INPUT);
        assert!(result.as_ref().is_err_and(|why| why.contains(said)), "{text}: {result:?}");
    }
}

#[test]
fn expressions_mean_what_people_expect() {
    for text in [
        "input.n == 3.0 && input.n > 2.5 && input.n + 0.5 == 3.5 && input.n == 3u",
        "0.1 + 0.2 == 0.3 && input.price * input.n == pay.total && -0.5 < -0.25",
        "input.big > 9007199254740992 && input.big > 9007199254740992.0",
        "input.exact > 12345678901234567890.0 && input.exact < 12345678901234567890.02",
        "7 / 2 == 3.5 && int(7 / 2) == 3 && 1 / 3 * 3 == 1 && -7 % 2 == -1 && int(-2.9) == -2",
        "'ë' != input.name && 1.10 == 1.1 && .5 == 5e-1 && size(input.name) == 3",
        "input.items.map(i, i.price * i.count).sum() == 2.3",
        "input.items.all(i, i.count > 0) && input.items.exists(i, i.price == 2)",
        "input.items.exists_one(i, i.count == 3) && !input.items.exists_one(i, i.count > 0)",
        "input.items.filter(i, i.count > 1).size() == 1 && input.items[1].price == 2",
        "input.items.map(i, i.count > 1, i.price) == [0.1] && pay.all(key, key == 'total')",
        "[1, 2].all(input, [3].all(b, input < b)) && [1] + [2] == [1, 2.0]",
        "outputs['book-hotel'].id == 7 && outputs.pay.total > 59 && {'a': 1} == {'a': 1.0}",
        "skipped == null && pay != null && !has(skipped.id) && has(input.no) && !has(input.x)",
        "input.n in [1, 3.0] && 'n' in input && !('x' in input) && (input.yes ? 1 : 2) == 1",
        "!(has(input.x) && input.x > 1) && (input.x > 1 || true) && 'a' < 'b'",
        "double(input.text) < 10 && string(19.90) == '19.9' && string(-1 / 8) == '-0.125'",
        "input.name.startsWith('Z') && input.name.endsWith('ë') && input.name.contains('o')",
        "input.name.matches('^Z..$') && ' A '.trim().lowerAscii() + 'b'.upperAscii() == 'aB'",
        "timestamp(input.at) + duration('1h30m') == timestamp('2030-02-01T02:00:00+01:00')",
        "timestamp(input.at) - timestamp(0) > duration('24h')",
        "duration('2h').getMinutes() == 120",
        "timestamp(input.at).getHours() == 23 && timestamp(input.at).getDate('Europe/Paris') == 1",
        "long.id == 1 && has(long.id) && long.l[0] == 5 && long != null",
    ] {
        assert_eq!(run(text, INPUT), Ok(true), "{text}");
        assert_eq!(run(&format!("!({text})"), INPUT), Ok(false), "{text}");
    }
}

#[test]
fn what_does_not_fit_fails_and_is_never_false() {
    fails(&[
        ("input.text == 9.5", "compares a text with a number; `double(…)`"),
        ("input.text != 9.5", "compares a text with a number"),
        ("input.text in [9.5]", "compares a text with a number"),
        ("input.text > '10.00'", "two numbers that are texts"),
        ("input.yes == 1", "compares a boolean with a number"),
        ("input.no > 1", "compares null with a number"),
        ("input.text + 1 > 0", "`+` does not take a text and a number"),
        ("input.x > 1", "`input` has no field `x`"),
        ("input.x > 1 && true", "`input` has no field `x`"),
        ("input.items[2].count > 1", "`input.items` has no such item"),
        ("skipped.id == 1", "`skipped` is null, so it has no field `id`"),
        ("other.id == 1", "the output of other is not known"),
        ("input.n", "it gives a number, not true or false"),
        ("input.n && true", "`input.n` is a number, not true or false"),
        ("1 / (input.n - 3) > 0", "divides by zero"),
        ("input.huge > 0", "too many digits"),
        ("string(1 / 3) == ''", "do not end"),
        ("has(long.error)", "too long to be kept"),
        ("size(long.l) == 1", "too long to be kept"),
        ("timestamp(input.at).getHours('Mars') == 1", "no such zone"),
    ]);
}

#[test]
fn conversions_times_and_durations_follow_the_language_definition() {
    for text in [
        "duration('4.1s') == duration('4100ms') && duration('-1.5h') == duration('-90m')",
        "duration('0') == duration('-0s')",
        "duration('+.5s') + duration('1.s') == duration('1.5s')",
        "duration('1h34us') == duration('3600000034\u{b5}s')",
        "duration('1.9ns') == duration('1ns')",
        "string(duration('1m1ms')) == '60.001s' && string(duration('-0.5s')) == '-0.5s'",
        "string(duration('315576000000.999999999s')) == '315576000000.999999999s'",
        "string(duration('0')) == '0s' && string(duration(duration('100s'))) == '100s'",
        "duration('1.234s').getMilliseconds() == 234 && duration('-1h30m').getHours() == -1",
        "duration('-1.234s').getMilliseconds() == -234 && duration('1m30.9s').getSeconds() == 90",
        "string(timestamp('2030-01-31T10:00:00.250+01:00')) == '2030-01-31T09:00:00.25Z'",
        "string(timestamp(timestamp(-62135596800))) == '0001-01-01T00:00:00Z'",
        "int(timestamp('1969-12-31T23:59:59.5Z')) == -1 && int('9.5') == 9",
        "timestamp('2023-12-25T00:00:00+01:00').getDayOfYear() == 357",
        "timestamp('2023-12-25T00:00:00Z').getDayOfMonth('America/Los_Angeles') == 23",
        "timestamp('2023-12-25T00:00:00Z').getMinutes('-00:20') == 40",
    ] {
        assert_eq!(run(text, INPUT), Ok(true), "{text}");
    }
    for ms in 0..2000 {
        let input =
            json!({ "a": format!("{}.{:03}s", ms / 1000, ms % 1000), "b": format!("{ms}ms") });
        assert_eq!(run("duration(input.a) == duration(input.b)", &input.to_string()), Ok(true));
    }
    for text in ["", "-", "1", "s", ".s", "1..s", "1x", "1s ", "1e3s", "--1s", "1s-1s", "00"] {
        fails(&[(&format!("duration('{text}') > duration('0')"), "a duration is written like")]);
    }
    fails(&[
        ("duration('315576000001s') != null", "10,000 years"),
        (&format!("duration('{}h') != null", "9".repeat(40)), "10,000 years"),
        ("duration('200000000000s') + duration('200000000000s') != null", "10,000 years"),
        ("timestamp(1800000000000) != null", "whole seconds"),
        ("timestamp('0000-12-31T23:59:59Z') != null", "years 1 to 9999"),
        ("timestamp('9999-12-31T23:59:59Z') + duration('1s') != null", "years 1 to 9999"),
        ("timestamp('2016-12-31T23:59:60Z') != null", "leap second"),
        ("duration('1h').getDate() == 0", "does not take a duration"),
        ("{'a': 1, 'a': 2}.a == 2", "a key twice"),
    ]);
}

#[test]
fn two_times_in_texts_are_ordered_by_time() {
    let order = |text, a, b| run(text, &json!({ "a": a, "b": b }).to_string());
    for (earlier, later) in [
        ("2027-01-31T10:30:00+02:00", "2027-01-31T09:00:00Z"),
        ("2027-01-31T09:00:00Z", "2027-01-31T09:00:00.5Z"),
        ("2027-02-01 00:30:00+02", "2027-01-31t23:00:00z"),
        ("2027-01-31T10:30+0200", "2027-01-31T09:00Z"),
        ("2027-01-31T09:00:00", "2027-01-31 10:00:00"),
        ("2027-01-31T09:00:00Z", "2027-01-31 10:00:00"),
        ("2027-01-31", "2027-01-31T00:00:00+02:00"),
        ("2027-01-31 a", "2027-01-31 b"),
    ] {
        assert_eq!(order("input.a < input.b", earlier, later), Ok(true), "{earlier}");
        assert_eq!(order("input.a <= input.b", later, earlier), Ok(false), "{earlier}");
    }
    let (paris, utc) = ("2027-01-31T10:00:00+01:00", "2027-01-31T09:00:00Z");
    assert_eq!(order("input.a <= input.b && input.a != input.b", paris, utc), Ok(true));
    let unknown = order("input.a < input.b", paris, "2027-01-31T09:30:00");
    assert!(unknown.is_err_and(|why| why.contains("without a zone")));
}

#[test]
fn mistakes_are_named_with_their_place_and_a_cure() {
    fails(&[
        ("", "it is empty"),
        ("input.n >", "column 10: it ends too early"),
        ("input.n = 3", "column 9: unexpected `= 3`; write `==`"),
        ("input.yes and input.n > 1", "write `&&`"),
        ("{{input.n}} > 1", "names need no braces"),
        ("'ë' == 'ë' &&\n  input.name.startswith('a')", "line 2, column 24: there is no function"),
        ("input.name.startswith('a')", "did you mean `startsWith`?"),
        ("len(input.items) > 0", "did you mean `size`?"),
        ("size(1, 2) > 0", "`size` takes one value"),
        ("input.items.all(true)", "`all` is written like this"),
        ("has(input)", "`has` takes a field"),
        ("now() > timestamp(0)", "no clock"),
        ("input.n + 1", "never true or false"),
        ("outputs[input.name] == 1", "write the name of a branch out"),
        ("input.name.matches(input.text)", "write the pattern out"),
        ("input.name.matches('(')", "the pattern is wrong: unclosed group"),
        ("input.name.matches('(a{100}){100}')", "the pattern is too large"),
        ("false && timestamp('2030-01-31T09:00:00') > timestamp(0)", "has no zone"),
        ("false && duration('1h30') > duration('1h')", "a duration is written like"),
    ]);
}

#[test]
fn no_expression_is_too_deep_for_a_small_stack() {
    let nested =
        |open: &str, close: &str, n| format!("{}1{} == 1", open.repeat(n), close.repeat(n));
    let all = move || {
        for text in [
            nested("(", ")", 1000),
            nested("(", "", 2000),
            nested("[", "]", 1000),
            nested("!", "", 2000),
            nested("- ", "", 1000),
            nested("", "+1", 1000),
            nested("true?1:", "", 280),
            nested("size(", ")", 300),
            format!("input{}", ".a".repeat(1000)),
        ] {
            fails(&[(&text, "more than 32 levels")]);
        }
        fails(&[(&nested("(", ")", 2000), "the limit is 2048")]);
        assert_eq!(run(&nested("-(", ")", 30), INPUT), Ok(true));
        assert_eq!(run(&["true"; 300].join("&&"), INPUT), Ok(true));
        let deep = format!(r#"{{"n": 1, "a": {}{}}}"#, "[".repeat(20_000), "]".repeat(20_000));
        assert_eq!(run("input.n == 1", &deep), Ok(true));
        assert!(run("input.a == input.a", &deep).unwrap_err().contains("nested too deeply"));
    };
    std::thread::Builder::new().stack_size(512 << 10).spawn(all).unwrap().join().unwrap();
}

#[test]
fn cost_is_limited_whatever_grows() {
    let input = json!({ "l": vec![1; 5000], "s": "a".repeat(50_000) }).to_string();
    let doubled =
        |first: &str, step: &str| format!("[{first}]{}", format!(".map(x, {step})").repeat(28));
    for text in [
        "input.l.all(a, input.l.all(b, input.l.all(c, a == c))) || true".into(),
        "input.l.all(a, input.l.exists(b, b.x))".into(),
        "input.l.all(a, !(2 in input.l))".into(),
        "input.l.all(a, !input.s.contains('b'))".into(),
        "input.s.matches('(a|aa){200}b')".into(),
        doubled("input.s", "x + x") + " == []",
        doubled("input.l", "x + x") + " == []",
        doubled("input.l", "[x, x]") + ".all(x, x == x)",
    ] {
        assert_eq!(run(&text, &input), Err("it takes more than 500000 steps".into()), "{text}");
    }
    fails(&[(&(doubled("1.1", "x * x") + " == []"), "too many digits")]);
    for text in ["input.l.map(a, a * 1.5).sum() == 7500", "input.s.matches('^[a-z]+$')"] {
        assert_eq!(run(text, &input), Ok(true), "{text}");
    }
}

#[test]
fn amounts_calculate_as_whole_cents_do() {
    let mut random = Random(36);
    let written = |cents: i128| {
        let sign = if cents < 0 { "-" } else { "" };
        format!("{sign}{}.{:02}", cents.abs() / 100, cents.abs() % 100)
    };
    for _ in 0..500 {
        let mut cents = || {
            let scale = random.pick(&[1, 1 << 30]);
            (i128::from(random.below(2000)) - 1000) * scale * scale + i128::from(random.below(3))
        };
        let (a, b) = (cents(), cents());
        let n = i128::from(random.below(1000) + 1);
        let [a_text, b_text, total] = [a, b, a * n - b].map(written);
        let input = format!(r#"{{"a": {a_text}, "b": {b_text}, "n": {n}, "total": {total}}}"#);
        for (text, expected) in [
            ("input.a * input.n - input.b == input.total", true),
            ("(input.total + input.b) / input.n == input.a", true),
            ("input.a * input.n - input.b < input.total + 0.01", true),
            ("double(string(input.a)) == input.a", true),
            ("input.a < input.b", a < b),
            ("input.a >= input.b", a >= b),
            ("input.a * 100 % input.n == 0", a % n == 0),
        ] {
            assert_eq!(run(text, &input), Ok(expected), "{text} with {input}");
        }
    }
}

#[test]
fn any_text_is_compiled_or_explained() {
    let mut random = Random(7);
    let values =
        ["input.n", "input.items", "input.name", "pay", "1.5", "'ë'", "null", "true", "[]"];
    let signs = ["+", "/", "==", "<", "in", "&&", "||", "%"];
    let odd = ["(", ")", "[", "{", "?", ":", ".", "'", "\\", "ë", "\n", "0x", "1e", "b'", "!", "`"];
    let (mut results, mut refusals) = (0, 0);
    for _ in 0..400 {
        let mut text = random.pick(&values).to_owned();
        for _ in 0..=random.below(3) {
            let extra = if random.below(4) == 0 { random.pick(&odd) } else { "" };
            text = format!("{text} {extra}{} {}", random.pick(&signs), random.pick(&values));
        }
        match Expression::compile(&text) {
            Ok(expression) => {
                let result = expression.evaluate(INPUT, &[("pay", "1")]);
                let opposite = Expression::compile(&format!("!({text}\n)")).unwrap();
                assert_eq!(
                    opposite.evaluate(INPUT, &[("pay", "1")]).ok(),
                    result.ok().map(|it| !it)
                );
                results += 1;
            }
            Err(why) => {
                assert!(why.contains("column") || why.contains("never true"), "{text:?}: {why}");
                refusals += 1;
            }
        }
    }
    assert!(results > 50 && refusals > 50, "{results} and {refusals}");
}

#[test]
fn reads_have_their_paths_as_far_as_they_are_written_out() {
    let text =
        "has(a.b) && a.l[0]['x'] > outputs['c-d'].e[input.k].f && a.m.all(i, i.z) && g != null";
    let expression = Expression::compile(text).unwrap();
    let reads = expression.reads().iter();
    let reads: Vec<_> = reads.map(|it| (&*it.root, it.path.join("."), it.is_test)).collect();
    let expected = [
        ("a", "b", true),
        ("a", "l.0.x", false),
        ("c-d", "e", false),
        ("input", "k", false),
        ("a", "m", false),
        ("g", "", true),
    ];
    assert_eq!(reads, expected.map(|(root, path, is_test)| (root, path.to_owned(), is_test)));
}
