//! The counts and the history, as text.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufWriter, Write as _},
    path::Path,
};

use xtask::Result;

use super::history::{Kind, Request, Said, Window, Work};

/// The requests of each kind by their answers, and those during each kind of event.
pub fn counts(works: &[Work], windows: &[Window]) -> String {
    let heads = ["requests", "committed", "aborted", "refused", "unknown", "failed", "slowest ms"];
    let head = |first: &str, second: &str| {
        format!("{first:20}{second:>8}{}\n", heads.map(|head| format!("{head:>11}")).concat())
    };
    let mut text = head("work", "pieces");
    for kind in Kind::ALL {
        let works: Vec<_> = works.iter().filter(|work| work.kind == kind).collect();
        let requests: Vec<_> = works.iter().flat_map(|work| &work.requests).collect();
        text += &line(&format!("{kind:?}"), works.len(), &requests);
    }
    let mut events = BTreeMap::<_, Vec<_>>::new();
    for request in works.iter().flat_map(|work| &work.requests) {
        let window = windows.iter().find(|window| window.touches(request));
        events.entry(window.map_or("none", |window| window.event)).or_default().push(request);
    }
    text += &format!("\n{}", head("event", "times"));
    for (event, requests) in events {
        text += &line(event, windows.iter().filter(|it| it.event == event).count(), &requests);
    }
    text
}

fn line(name: &str, count: usize, requests: &[&Request]) -> String {
    let told = |said| requests.iter().filter(|request| request.said == said).count();
    let slowest = requests.iter().map(|request| request.ended - request.sent).max();
    let figures = [
        requests.len(),
        told(Said::Committed),
        told(Said::Aborted),
        told(Said::Refused),
        told(Said::Unknown),
        requests.iter().filter(|request| request.failure.is_some()).count(),
        slowest.unwrap_or_default().as_millis() as usize,
    ];
    format!("{name:20}{count:8}{}\n", figures.map(|figure| format!("{figure:11}")).concat())
}

/// Writes a line for each event and each piece of work.
pub fn write_history(path: &Path, works: &[Work], windows: &[Window]) -> Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    windows.iter().try_for_each(|window| writeln!(file, "{window:?}"))?;
    works.iter().try_for_each(|work| writeln!(file, "{work:?}"))?;
    Ok(file.flush()?)
}
