//! Amounts in expressions: as texts, rounded, and written out.

use handfast_saga::{Expression, template::without_exponent};
use serde_json::json;

use crate::Random;

fn value(text: &str, a: &str, b: &str) -> Result<String, String> {
    let input = json!({ "a": a, "b": b }).to_string();
    Ok(Expression::compile_value(text)?.json(&input, &[("gid", "\"12\"")])?.unwrap())
}

#[test]
fn amounts_that_are_texts_are_never_joined_or_unequal_in_silence() {
    let mut random = Random(72);
    for _ in 0..200 {
        let (whole, tenths) = (random.below(1000), random.below(10));
        let sign = random.pick(&["", "-"]);
        let a = format!("{sign}{whole}.{tenths}");
        let b = match random.below(2) {
            0 => format!("{a}0"),
            _ => format!("{sign}{}e-1", whole * 10 + tenths),
        };
        for text in [
            "input.a + input.b",
            "input.a + '5'",
            "input.a == input.b",
            "input.a != input.b",
            "input.a <= input.b",
            "input.a in ['x', input.b]",
            "{'n': [input.a]} == {'n': [input.b]}",
            "[input.a, input.b].sum()",
            "min(input.a, input.b)",
            "max([input.a])",
            "round(input.a, 2)",
            "input.a - input.b",
        ] {
            let result = value(text, &a, &b);
            assert!(
                result.as_ref().is_err_and(|why| why.contains("double(")),
                "{text}: {result:?}"
            );
        }
        let equal = "double(input.a) == double(input.b) && string(input.a) != string(input.b)";
        assert_eq!(value(equal, &a, &b).as_deref(), Ok("true"), "{a} {b}");
    }
}

#[test]
fn amounts_with_separators_or_a_currency_are_no_plain_texts() {
    for (a, b) in [
        ("1,000.00", "1000"),
        ("1.000,5", "1 000,50"),
        ("1'000", "1,000.0"),
        ("1,00,000", "100000"),
        ("-$10.50", "-10.5"),
        ("10,50 €", "€10.5"),
        ("10.50 EUR", "EUR 10.5"),
    ] {
        for operator in ["==", "<", "+"] {
            let result = value(&format!("input.a {operator} input.b"), a, b);
            assert!(result.is_err_and(|why| why.contains("double(")), "{a} {operator} {b}");
        }
    }
    assert!(value("double(input.a)", "1,000.00", "").unwrap_err().contains("split(',').join()"));
    let cured = value("double(input.a.split(',').join()) > 500", "1,000.00", "");
    assert_eq!(cured.as_deref(), Ok("true"));
}

#[test]
fn ids_differ_by_their_characters_and_texts_are_joined_on_purpose() {
    for (text, a, b, wanted) in [
        ("input.a == input.b", "007", "7", "false"),
        ("input.a == input.b", "+4930", "4930", "false"),
        ("input.a == input.b", "10.5", "10.6", "false"),
        ("input.a == input.b", "10 EUR", "10 USD", "false"),
        ("input.a == input.b", "INV 100", "100", "false"),
        ("input.a < input.b", "1.2.3", "1.2.4", "true"),
        ("input.a + ' 000'", "100", "", "\"100 000\""),
        ("input.a in ['1.1', '1.10']", "1.10", "", "true"),
        ("input.a + input.b", "2027", "01", "\"202701\""),
        ("input.a + input.b", "a", "5", "\"a5\""),
        ("string(input.a) + input.b", "100", "5", "\"1005\""),
        ("input.a + '.' + input.b", "100", "5", "\"100.5\""),
        ("'-' + input.a + input.b + '.00'", "100", "5", "\"-1005.00\""),
        ("gid + input.a", "100", "", "\"12100\""),
        ("[input.a, input.b].join() + [input.a, input.b].join('/')", "1", "5", "\"151/5\""),
        ("urlDecode(input.a)", "ann%40a+b%C3%A9%", "", "\"ann@a+bé%\""),
    ] {
        assert_eq!(value(text, a, b).as_deref(), Ok(wanted), "{text}");
    }
}

#[test]
fn each_rounding_mode_gives_what_the_table_of_java_has() {
    let numbers = "[5.5, 2.5, 1.6, 1.1, 1.0, -1.0, -1.1, -1.6, -2.5, -5.5]";
    for (mode, wanted) in [
        ("up", "[6,3,2,2,1,-1,-2,-2,-3,-6]"),
        ("down", "[5,2,1,1,1,-1,-1,-1,-2,-5]"),
        ("ceiling", "[6,3,2,2,1,-1,-1,-1,-2,-5]"),
        ("floor", "[5,2,1,1,1,-1,-2,-2,-3,-6]"),
        ("half_up", "[6,3,2,1,1,-1,-1,-2,-3,-6]"),
        ("half_down", "[5,2,2,1,1,-1,-1,-2,-2,-5]"),
        ("half_even", "[6,2,2,1,1,-1,-1,-2,-2,-6]"),
    ] {
        let text = format!("{numbers}.map(n, round(n / 100, 2, '{mode}') * 100)");
        assert_eq!(value(&text, "", "").as_deref(), Ok(wanted), "{mode}");
    }
}

#[test]
fn functions_for_money_give_their_values_or_a_cure() {
    for (text, wanted) in [
        ("[round(2.675, 2), round(-2.5), round(10 / 3, 2), round(100)]", "[2.68,-3,3.33,100]"),
        ("[floor(-1.5), ceil(-1.5), floor(1.239, 2), ceil(1.231, 2)]", "[-2,-1,1.23,1.24]"),
        ("[abs(-0.5), min(3, 2.5, 4), max([1, 10, 9])]", "[0.5,2.5,10]"),
        ("[fixed(10.5, 2), fixed(-0.001, 2), fixed(2.5, 0)]", r#"["10.50","0.00","3"]"#),
        ("fixed(0.125, 2, 'half_even')", "\"0.12\""),
        (
            "[duration('1d'), duration('1w1h'), duration('2 days')]",
            r#"["86400s","608400s","172800s"]"#,
        ),
    ] {
        assert_eq!(value(text, "", "").as_deref(), Ok(wanted), "{text}");
    }
    for (text, said) in [
        ("round(input.n, 2, 'bankers')", "\"half_even\""),
        ("round(input.n, -1)", "from 0 to 100"),
        ("fixed(input.n)", "`fixed(a, 2)`"),
    ] {
        assert!(Expression::compile_value(text).unwrap_err().contains(said), "{text}");
    }
}

#[test]
fn a_number_keeps_its_value_without_its_exponent() {
    let mut random = Random(3);
    for _ in 0..500 {
        let (whole, fraction) = (random.below(100), random.pick(&["", ".5", ".025", ".10"]));
        let sign = random.pick(&["e", "E+", "e-"]);
        let json =
            format!("{}{whole}{fraction}{sign}{}", random.pick(&["", "-"]), random.below(30));
        let plain = without_exponent(&json).unwrap();
        assert!(!plain.contains(['e', 'E']), "{plain}");
        assert!(serde_json::from_str::<f64>(&plain).is_ok(), "{plain}");
        assert_eq!(plain.parse::<f64>(), json.parse::<f64>(), "{json}");
    }
    assert!(without_exponent("1e999").is_err());
}
