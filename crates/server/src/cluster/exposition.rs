//! Joins the metrics of the owner and of the share in one process.

/// The metrics that have one name.
struct Family<'a> {
    name: &'a str,
    is_gauge: bool,
    comments: Vec<&'a str>,
    /// Each series, and its value.
    samples: Vec<(&'a str, String)>,
}

/// One exposition with the series of two. Counts that both have are added. Of two gauges the higher
/// one is kept: only one part has the thing that it counts, or both measure the same.
pub(super) fn merged(first: &str, second: &str) -> String {
    let mut all = families(first);
    for family in families(second) {
        match all.iter_mut().find(|known| known.name == family.name) {
            Some(known) => known.add(family),
            None => all.push(family),
        }
    }
    let lines = all.iter().flat_map(|family| {
        let samples = family.samples.iter().map(|(series, value)| format!("{series} {value}\n"));
        family.comments.iter().map(|comment| format!("{comment}\n")).chain(samples)
    });
    lines.collect::<String>() + "# EOF\n"
}

fn families(text: &str) -> Vec<Family<'_>> {
    let mut all: Vec<Family<'_>> = Vec::new();
    for line in text.lines().filter(|line| *line != "# EOF") {
        let name = line.strip_prefix("# ").and_then(|comment| comment.split(' ').nth(1));
        if let Some(name) = name.filter(|name| all.last().is_none_or(|last| last.name != *name)) {
            all.push(Family { name, is_gauge: false, comments: Vec::new(), samples: Vec::new() });
        }
        let Some(family) = all.last_mut() else { continue };
        if name.is_some() {
            family.is_gauge |= line.starts_with("# TYPE ") && line.ends_with(" gauge");
            family.comments.push(line);
        } else if let Some((series, value)) = line.rsplit_once(' ') {
            family.samples.push((series, value.into()));
        }
    }
    all
}

impl Family<'_> {
    fn add(&mut self, other: Self) {
        for (series, value) in other.samples {
            let Some((_, known)) = self.samples.iter_mut().find(|(it, _)| *it == series) else {
                self.samples.push((series, value));
                continue;
            };
            let [a, b] = [&*known, &value].map(|text| text.parse::<f64>().unwrap_or_default());
            match self.is_gauge {
                true if b > a => *known = value,
                true => {}
                false => *known = (a + b).to_string(),
            }
        }
    }
}

#[cfg(test)]
#[test]
fn each_family_and_each_series_comes_once() {
    let (counter, gauge) = ("# HELP a A.\n# TYPE a counter\n", "# HELP b B.\n# TYPE b gauge\n");
    let first = format!("{counter}a_total{{x=\"1 2\"}} 2\n{gauge}b 1\n# EOF\n");
    let second = format!(
        "{gauge}b 7\n# TYPE c gauge\nc 0.5\n{counter}a_total{{x=\"3\"}} 1\na_total{{x=\"1 2\"}} 3\n"
    );
    let both = format!(
        "{counter}a_total{{x=\"1 2\"}} 5\na_total{{x=\"3\"}} 1\n{gauge}b 7\n# TYPE c gauge\nc 0.5\n"
    );
    assert_eq!(merged(&first, &second), both + "# EOF\n");
}
