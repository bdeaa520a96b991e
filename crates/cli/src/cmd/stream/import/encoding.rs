//! Decodes the file of an import.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1250, WINDOWS_1252};

/// The beginnings of files that people take for tables, and that are no text.
const BINARY: [(&[u8], &str); 4] = [
    (b"PK\x03\x04", "it is a spreadsheet or a ZIP archive: save it as CSV"),
    (b"\xd0\xcf\x11\xe0", "it is a spreadsheet: save it as CSV"),
    (b"\x1f\x8b", "it is compressed: unpack it"),
    (b"SQLite format 3", "it is a SQLite database: use --from and --table"),
];

/// The text, and its encoding. A byte order mark counts more than what is `given`.
pub fn decode(
    bytes: Vec<u8>,
    given: Option<&'static Encoding>,
) -> Result<(String, &'static Encoding), String> {
    if let Some((_, why)) = BINARY.iter().find(|(magic, _)| bytes.starts_with(magic)) {
        return Err((*why).into());
    }
    let (encoding, mark) = match (Encoding::for_bom(&bytes), given) {
        (Some(marked), _) => marked,
        (None, Some(given)) => (given, 0),
        (None, None) => (recognised(&bytes)?, 0),
    };
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    let text = text.ok_or_else(|| format!("it is not {}: see --encoding", encoding.name()))?;
    // Old programs end a file with Ctrl-Z.
    let text = text.trim_end_matches('\x1a');
    match text.contains('\0') {
        true => Err(format!("it contains zero bytes, so it is not text in {}", encoding.name())),
        false => Ok((text.into(), encoding)),
    }
}

fn recognised(bytes: &[u8]) -> Result<&'static Encoding, String> {
    let at = match (bytes, str::from_utf8(bytes)) {
        ([_, 0, ..], _) => return Ok(UTF_16LE),
        ([0, ..], _) => return Ok(UTF_16BE),
        (_, Ok(_)) => return Ok(UTF_8),
        (_, Err(error)) => error.valid_up_to(),
    };
    if is_plain_latin(bytes) {
        return Ok(WINDOWS_1252);
    }
    let line = bytes[..at].iter().filter(|byte| **byte == b'\n').count() + 1;
    Err(format!(
        "line {line} is not UTF-8, and could be in several encodings: name the right one, such as \
         --encoding windows-1252 (western Europe, America), windows-1250, windows-1251, macintosh \
         or shift_jis"
    ))
}

/// Whether the code pages of Windows for western and central Europe agree on all characters, and
/// these stand among ASCII letters, which the letters of other scripts do not.
fn is_plain_latin(bytes: &[u8]) -> bool {
    let agrees = |byte: u8| {
        let [west, central] =
            [WINDOWS_1252, WINDOWS_1250].map(|it| it.decode(&[byte]).0.into_owned());
        // Below 0xa1, DOS and the Macintosh have their letters.
        west == central && (byte >= 0xa0 || byte == 0x80)
    };
    let mut seen = [false; 256];
    bytes.iter().for_each(|byte| seen[usize::from(*byte)] = true);
    let mut words = bytes.split(|byte| byte.is_ascii() && !byte.is_ascii_alphabetic());
    (0x80..=0xff).all(|byte| !seen[usize::from(byte)] || agrees(byte))
        && words.all(|word| word.iter().any(u8::is_ascii) || word.iter().all(|byte| *byte < 0xc0))
        && !bytes.windows(3).any(|three| three.iter().all(|byte| !byte.is_ascii()))
        && bytes.utf8_chunks().all(|chunk| chunk.valid().is_ascii())
}
