//! Text that many records have, to which the compression of a pack refers.
//!
//! **Never change it:** stored packs name its parts by their offsets. Another dictionary needs
//! another kind of pack. It has only pieces of records, so it is not valid JSON.

use std::sync::LazyLock;

use super::SEPARATOR;

pub(super) static DICTIONARY: LazyLock<Vec<u8>> =
    LazyLock::new(|| PIECES.map(str::as_bytes).join(&SEPARATOR));

/// The commonest pieces are last, because the compressor prefers later text.
const PIECES: [&str; 12] = [
    r#"{"kind":"granted","token":1","request":"0","owner":"","mode":"exclusive","ttl_ms":30000}"#,
    concat!(
        r#"{"kind":"began","token":1,"attempt":1,"begin":{"fingerprint":{"body":"sha256:"},"#,
        r#""lease_ms":10000,"retain_ms":86400000}}"#,
    ),
    concat!(
        r#"{"kind":"ended","ended":{"end":"done","at":1,"until":8},"response":{"status":201,"#,
        r#""headers":{"content-type":"application/json"},"body":"{\""#,
    ),
    concat!(
        r#"{"kind":"decided","decision":{"abort":{"branch":"","code":"service_refused","#,
        r#""message":"","cause":"business"}},"case":{"run""#,
    ),
    concat!(
        r#"","vote":"yes","proof":"","vote":"unknown"}]}}{"kind":"applied","#,
        r#""branch":0}{"kind":"waiting","branch":1,"since_ms":1,"until_ms":1"#,
    ),
    r#"{"kind":"prepare","work":{"sql":{"statements":[{"text":""#,
    r#"","vote":"read_only"},{"kind":"deliver","work":{"calls""#,
    concat!(
        r#"{"kind":"step","uses":[0],"patience":{"attempts":null,"within_ms":1500000,"#,
        r#""first_ms":500,"cap_ms":10000,"call_ms":600000},"persistence":{"attempts":15,"#,
        r#""within_ms":null,"first_ms":500,"cap_ms":300000,"call_ms":600000},"#,
        r#""work":{"calls":{"act":{"method":"RUN","path":"/","#,
        r#""body":"{\"input\":\"{{input}}\"}"},"undo":{"method":"RUN","path":"/","#,
        r#""body":"{\"input\":\"{{input}}\",\"output\":\"{{"#,
    ),
    concat!(
        r#"{"kind":"begun","case":{"run":{"epoch":1,"number":1},"fingerprint":"","#,
        r#""branches":[{"name":"","resource":"workers","vote":"no"},{"name":"","vote":"no"}]},"#,
        r#""plan":{"terms":{"timeout_ms":5000,"input":"{\"\"}","saga":"@1","strict_values":true,"#,
        r#""labels":[["","strict_values":true},"branches":[{"kind":"step","#,
        r#""work":{"calls":{"act":{"method":"POST","path":"/"},"undo":{"method":"POST","#,
        r#""path":"/"}}}},{"kind":"step","after":[0],"work":{"calls":{"act":{"method":"DELETE","#,
        r#""path":"/"}}}}],"calls_after_sync":true}}"#,
    ),
    r#"{"kind":"done","branch":0,"output":"{}","tried":{"last_ms":1}}"#,
    r#"{"kind":"decided","decision":"commit"}"#,
    r#"{"kind":"finished"}"#,
];
