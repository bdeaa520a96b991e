//! `stream import` of files as spreadsheets, databases and scripts write them.

use crate::live::Node;

/// Imports a file into streams of its own. Returns the data of the events, or the error.
fn import(node: &Node, content: &[u8], flags: &[&str]) -> Result<Vec<String>, String> {
    let before = node.events(&[]).len();
    let (file, stream) = (node.file("rows", content), format!("s{before}-{{id}}"));
    let args = ["import", &file, "--stream", &stream, "--type", "Row"];
    let (code, _, err) = node.stream(&[&args[..], flags].concat());
    let events = node.events(&[]).split_off(before);
    assert!(code == 0 || (code == 2 && events.is_empty()), "{code}: {err}");
    let data = events.iter().map(|event| event.data.text().to_owned());
    if code == 0 { Ok(data.collect()) } else { Err(err) }
}

#[test]
fn every_dialect_gives_the_same_events() {
    let node = Node::start();
    let plain = "id,name,amount\n1,Zoë,1234.50\n2,Bob,\n";
    let utf16: Vec<_> =
        format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let rows =
        [r#"{"id":1,"name":"Zoë","amount":1234.50}"#, r#"{"id":2,"name":"Bob","amount":null}"#];
    let array = format!("[\n {},\n {}\n]", rows[0], rows[1]);
    for (content, flags) in [
        (plain.as_bytes(), &[][..]),
        (&utf16, &[]),
        (&utf16[2..], &["--encoding", "utf-16le"]),
        (array.as_bytes(), &[]),
        (
            b"Customers;;\r\n;;\r\nid;name;amount\r\n1;Zo\xeb;1.234,50\r\n;;\r\n2;Bob;\r\n",
            &["--encoding", "windows-1252"],
        ),
        ("\u{feff}sep=:\nid:name:amount\n1:Zoë:1'234.50\n2:Bob:NULL".as_bytes(), &[]),
        ("id\tname\tamount\r1\tZoë\t1 234,50\r2\tBob\t\\N\r".as_bytes(), &[]),
        (
            "\"id\",\"name\",\"amount\"\n\"1\",\"Zoë\",\"1,234.50\"\n\"2\",\"Bob\",\"\"".as_bytes(),
            &[],
        ),
        (
            "id | name | amount |\n1 | Zoë | 1234.50 |\n2 | Bob | n/a |".as_bytes(),
            &["--null", "n/a"],
        ),
        (b"1,Zo\x91,1234.50\n2,Bob,", &["--columns", "id,name,amount", "--encoding", "macintosh"]),
    ] {
        let shown = String::from_utf8_lossy(content);
        assert_eq!(import(&node, content, flags), Ok(rows.map(String::from).to_vec()), "{shown}");
    }
}

#[test]
fn what_is_ambiguous_or_broken_is_refused_before_anything_is_appended() {
    let node = Node::start();
    let late = String::from_iter((0..1_100).map(|id| format!("{id},a\n")));
    for (content, why) in [
        (&b"id;qty\n1;1.200"[..], "line 2: `qty` is \"1.200\", which is ambiguous"),
        (b"id;sum\n1;1.5\n2;2,5", "line 3: `sum` is \"2,5\""),
        (b"id,sum\n1,12,50", "line 2 has 3 cells"),
        (b"id,sum\n1,7\n2,#N/A", "--null"),
        (b"id,phone\n1,555 123 456", "--text"),
        (b"id,name\n1,\"Ann\n2,Bob", "line 2: a quote is never closed"),
        (b"id,sum\n1,7\nTotal,7", "totals"),
        (b"id,a,a\n1,2,3", "two columns"),
        (b"id,name\n1,\xc8\xe2\xe0\xed", "--encoding"),
        (b"id,name\n1,Ann\n2,Zo\xeb", "line 3 is not text in UTF-8"),
        (b"i\0d\0\n\x001\0", "line 1 is not text in UTF-8"),
        (b"1,Ann\n2,Bob", "--columns"),
        (b"id,name\n1.23457E+11,Ann", "lost digits"),
        (b"[{\"id\": 1},\n {\"id\": 2,}]", "line 2, column"),
        (format!("id,name\n{late}1100").as_bytes(), "line 1102 has 1 cells"),
    ] {
        let err = import(&node, content, &[]).unwrap_err();
        assert!(err.contains(why), "{why}: {err}");
    }
    let data = import(&node, b"id;qty\n1;1.200", &["--decimal", "comma"]);
    assert_eq!(data.unwrap(), [r#"{"id":1,"qty":1200}"#]);
}

#[test]
fn codes_stay_texts_and_a_schema_says_the_types() {
    let node = Node::start();
    let data =
        import(&node, b",id,zip,phone,sku,ok,note\n0,1,01234,+4930123456,12e3,TRUE,\"\"", &[]);
    let rest = r#""zip":"01234","phone":"+4930123456","sku":"12e3","ok":true,"note":""}"#;
    assert_eq!(data.unwrap(), [format!(r#"{{"index":0,"id":1,{rest}"#)]);
    let schema = "type: Row\ncompatibility: none\nversions:\n  - schema:\n      properties: \
                  {zip: {type: string}, n: {type: integer}, ok: {type: boolean}, l: {type: array}}";
    assert_eq!(node.run(&["schema", "add", &node.file("row.yaml", schema)]).0, 0);
    let data = import(&node, b"id,zip,n,ok,l\n1,10115,007,t,[1]\n2,,,,", &[]).unwrap();
    assert_eq!(data, [r#"{"id":1,"zip":"10115","n":7,"ok":true,"l":[1]}"#, r#"{"id":2}"#]);
}

#[test]
fn a_whole_number_names_the_same_stream_however_it_is_written() {
    let node = Node::start();
    import(&node, br#"{"id": 1.0, "n": "pandas"}"#, &[]).unwrap();
    assert_eq!(node.events(&[])[0].stream, "s0-1");
}

#[test]
fn an_event_keeps_the_time_of_its_row() {
    let node = Node::start();
    let utc = ["--time-zone", "UTC"];
    for (written, flags, time) in [
        ("2019-03-01T10:00:00Z", &[][..], Ok("2019-03-01T10:00:00Z")),
        ("2019-03-01 10:00:00.5+01", &[], Ok("2019-03-01T10:00:00.500+01:00")),
        ("01.03.2019 10:00", &["--time-zone", "-05:00"], Ok("2019-03-01T10:00:00-05:00")),
        ("2019-03-01", &utc, Ok("2019-03-01T00:00:00Z")),
        ("3/1/19", &[utc[0], utc[1], "--time-format", "%m/%d/%y"], Ok("2019-03-01T00:00:00Z")),
        ("1551434400.25", &["--time-format", "seconds"], Ok("2019-03-01T10:00:00.250Z")),
        ("2019-03-01 10:00", &[], Err("--time-zone")),
        ("01/03/2019", &utc, Err("--time-format")),
        ("01/03/19", &utc, Err("--time-format")),
        ("2019-02-30", &utc, Err("not a valid time")),
    ] {
        let flags = [&["--time", "at"], flags].concat();
        match (import(&node, format!("id,at\n1,{written}").as_bytes(), &flags), time) {
            (Ok(_), Ok(time)) => assert_eq!(node.events(&[]).pop().unwrap().time.unwrap(), time),
            (Err(err), Err(why)) => assert!(err.contains(why), "{written}: {err}"),
            (found, _) => panic!("{written}: {found:?}"),
        }
    }
}
