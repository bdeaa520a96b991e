//! Numbers of variable length: seven bits a byte, the lowest first.

/// Most bytes of a number.
pub const BYTES_MAX: usize = 10;

/// Appends a number.
pub fn write(mut number: u64, bytes: &mut Vec<u8>) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Takes a number from the beginning of `bytes`; `None` if there is none.
pub fn read(bytes: &mut &[u8]) -> Option<u64> {
    let (mut number, mut shift) = (0, 0);
    loop {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
        shift += 7;
        if shift >= 64 {
            return None;
        }
    }
}

/// Appends a text, after its length.
pub(crate) fn write_text(text: &str, bytes: &mut Vec<u8>) {
    write(text.len() as u64, bytes);
    bytes.extend(text.as_bytes());
}

/// Takes a text from the beginning of `bytes`; `None` if there is none.
pub(crate) fn read_text<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let length = usize::try_from(read(bytes)?).ok()?;
    let (text, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    str::from_utf8(text).ok()
}
