//! The bytes of the items of an export.

use handfast_events::{
    query::{Item, Query},
    store::{Append, Change, Check, Event, Expect},
    transfer::{DeletedId, EventItem, content_hash, id_hash},
};

struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn below(&mut self, end: usize) -> usize {
        (self.next() >> 8) as usize % end
    }

    /// Of any length, and often at an end.
    fn number(&mut self) -> u64 {
        [0, u64::MAX, self.next() >> self.below(64)][self.below(5).min(2)]
    }

    fn list<T>(&mut self, one: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.below(4)).map(|_| one(self)).collect()
    }

    fn text(&mut self) -> String {
        self.list(|random| ["a", "\0", "ä", "🙂"][random.below(4)].repeat(random.below(40)))
            .concat()
    }

    fn bytes(&mut self) -> Vec<u8> {
        self.list(|random| random.next().to_le_bytes()).concat()
    }

    fn event(&mut self) -> Event {
        Event {
            stream: self.text(),
            id: self.list(Self::text).pop(),
            event_type: self.text(),
            tags: self.list(Self::text),
            data: self.bytes(),
            metadata: self.bytes(),
            schema: self.number() as u32,
            sealed: self.bytes(),
            time: self.text(),
        }
    }

    fn check(&mut self) -> Check {
        let item = |of: &mut Self| Item { types: of.list(Self::text), tags: of.list(Self::text) };
        let expects = [Expect::Version(self.number()), Expect::None, Expect::Exists, Expect::Any];
        match self.below(3) {
            0 => Check::Stream { stream: self.text(), expect: expects[self.below(4)] },
            1 => Check::Nothing { query: Query { items: self.list(item) }, after: self.number() },
            _ => Check::Fence { lock: self.text(), token: self.number() },
        }
    }

    fn append(&mut self) -> Append {
        let changes = self.list(|random| match random.below(2) {
            0 => Change::Close { stream: random.text() },
            _ => Change::Cut { stream: random.text(), before: random.number() },
        });
        Append { checks: self.list(Self::check), events: self.list(Self::event), changes }
    }

    fn item(&mut self) -> EventItem {
        let (position, version, at_ms) = (self.number(), self.number(), self.number());
        let id = self.list(|of| DeletedId { hash: of.number(), content: of.bytes() }).pop();
        let (name, versions) = (self.text(), self.list(Self::number));
        match self.below(9) {
            0 => EventItem::Head { last: position, at_ms },
            1 => EventItem::Event { position, version, at_ms, event: self.event() },
            2 => EventItem::Deleted { position, version, at_ms, id },
            3 => EventItem::Skipped { position, at_ms },
            4 => EventItem::Stream { name, first: version, is_closed: id.is_some() },
            5 => EventItem::Fence { lock: name, token: version },
            6 => EventItem::Prepared { branch: name, at_ms, append: self.append() },
            7 => EventItem::Committed { branch: name, first: position, versions },
            _ => EventItem::RolledBack { branch: name },
        }
    }
}

fn bytes(item: &EventItem) -> Vec<u8> {
    let mut bytes = Vec::new();
    item.write(&mut bytes);
    bytes
}

#[test]
fn an_item_is_read_from_exactly_its_bytes() {
    let mut random = Random(1);
    for _ in 0..3_000 {
        let item = random.item();
        let bytes = bytes(&item);
        assert_eq!(EventItem::read(&bytes[..random.below(bytes.len())]), None, "{item:?}");
        assert_eq!(EventItem::read(&[&bytes[..], &[0]].concat()), None, "{item:?}");
        assert_eq!(EventItem::read(&bytes), Some(item));
    }
}

#[test]
fn changed_bytes_are_no_item_or_one_that_can_be_written() {
    let mut random = Random(2);
    for _ in 0..3_000 {
        let mut changed = bytes(&random.item());
        let at = random.below(changed.len());
        changed.splice(at..=at, random.bytes().into_iter().take(1 + at % 2 * 9));
        if let Some(item) = EventItem::read(&changed) {
            assert_eq!(EventItem::read(&bytes(&item)), Some(item));
        }
    }
    // A list that claims more entries than memory has room for.
    assert_eq!(EventItem::read(b"\x08\x01b\x01\xff\xff\xff\xff\xff\xff\xff\xff\x7f\x01"), None);
}

/// Backups have these bytes, so they never change.
#[test]
fn the_layouts_stay() {
    let event = Event {
        stream: "s".into(),
        id: Some("i".into()),
        event_type: "T".into(),
        tags: vec!["g".into()],
        data: b"d".into(),
        metadata: b"m".into(),
        schema: 7,
        sealed: b"x".into(),
        time: "t".into(),
    };
    let expects = [Expect::Version(9), Expect::None, Expect::Exists, Expect::Any];
    let mut checks = expects.map(|expect| Check::Stream { stream: "s".into(), expect }).to_vec();
    let items = vec![Item { types: vec!["T".into()], tags: vec!["g".into()] }];
    checks.push(Check::Nothing { query: Query { items }, after: 5 });
    checks.push(Check::Fence { lock: "l".into(), token: 6 });
    let changes =
        vec![Change::Close { stream: "s".into() }, Change::Cut { stream: "s".into(), before: 4 }];
    let append = Append { checks, events: vec![], changes };
    let (position, version, at_ms) = (1, 2, 3);
    let id = Some(DeletedId { hash: 9, content: b"c".into() });
    let cases: [(EventItem, &[u8]); 9] = [
        (EventItem::Head { last: 300, at_ms }, b"\x01\xac\x02\x03"),
        (
            EventItem::Event { position, version, at_ms, event },
            b"\x02\x01\x02\x03\x01s\x01\x01i\x01T\x01\x01g\x01d\x01m\x07\x01x\x01t",
        ),
        (EventItem::Deleted { position, version, at_ms, id }, b"\x03\x01\x02\x03\x01\x09\x01c"),
        (EventItem::Skipped { position, at_ms }, b"\x04\x01\x03"),
        (EventItem::Stream { name: "s".into(), first: 2, is_closed: true }, b"\x05\x01s\x02\x01"),
        (EventItem::Fence { lock: "l".into(), token: 6 }, b"\x06\x01l\x06"),
        (
            EventItem::Prepared { branch: "b".into(), at_ms, append },
            b"\x07\x01b\x03\x06\x01\x01s\x01\x09\x01\x01s\x02\x01\x01s\x03\x01\x01s\x04\
              \x02\x01\x01\x01T\x01\x01g\x05\x03\x01l\x06\x00\x02\x01\x01s\x02\x01s\x04",
        ),
        (
            EventItem::Committed { branch: "b".into(), first: 4, versions: vec![2] },
            b"\x08\x01b\x04\x01\x02",
        ),
        (EventItem::RolledBack { branch: "b".into() }, b"\x09\x01b"),
    ];
    for (item, wanted) in cases {
        assert_eq!(bytes(&item), wanted, "{item:?}");
    }
    assert_eq!(id_hash("i"), 3_171_146_578_797_943_502);
    assert_eq!(content_hash("s", "T", &["g"], b"d"), [201, 134, 74, 38]);
}
