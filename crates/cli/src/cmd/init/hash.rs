//! Passwords as MariaDB and MySQL store them, so that the SQL need not have the password itself.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use sha2::{Digest as _, Sha256};

/// MySQL writes them in thousands, as `005`.
const ROUNDS: usize = 5_000;
const DIGITS: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// So many random bytes, as hexadecimal digits.
pub fn random<const BYTES: usize>() -> String {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes).expect("the system has random numbers");
    hex(&bytes)
}

/// For MariaDB's default, `mysql_native_password`.
pub fn native(password: &str) -> String {
    let sha1 = |bytes: &[u8]| digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes);
    format!("*{}", hex(sha1(sha1(password.as_bytes()).as_ref()).as_ref()).to_uppercase())
}

/// For MySQL's default, `caching_sha2_password`, whose salt has 20 characters.
pub fn caching_sha2(password: &str) -> String {
    let salt = random::<10>();
    format!("$A$005${salt}{}", sha_crypt(password.as_bytes(), salt.as_bytes()))
}

/// "Unix crypt using SHA-256", without its limit on the length of the salt.
fn sha_crypt(password: &[u8], salt: &[u8]) -> String {
    let sum = |parts: &[&[u8]]| Sha256::digest(parts.concat()).to_vec();
    let cycled = |bytes: &[u8], length| Vec::from_iter(bytes.iter().cycle().take(length).copied());
    let other = sum(&[password, salt, password]);
    let mut first = [password, salt, &cycled(&other, password.len())].concat();
    for bit in 0..usize::BITS - password.len().leading_zeros() {
        first.extend(if (password.len() >> bit) & 1 == 1 { &other } else { password });
    }
    let mut last = sum(&[&first]);
    let password = cycled(&sum(&[&password.repeat(password.len())]), password.len());
    let salt = cycled(&sum(&[&salt.repeat(16 + usize::from(last[0]))]), salt.len());
    for round in 0..ROUNDS {
        let (head, tail) = if round % 2 == 1 { (&password, &last) } else { (&last, &password) };
        let salted: &[u8] = if round % 3 == 0 { &[] } else { &salt };
        let again: &[u8] = if round % 7 == 0 { &[] } else { &password };
        last = sum(&[head, salted, again, tail]);
    }
    let mut text = String::new();
    let mut push = |bytes: [u8; 3], count: usize| {
        let bits = u32::from_be_bytes([0, bytes[0], bytes[1], bytes[2]]) as usize;
        text.extend((0..count).map(|at| char::from(DIGITS[(bits >> (6 * at)) & 63])));
    };
    for group in 0..10 {
        push([0, 10, 20].map(|offset| last[(group * 21 + offset) % 30]), 4);
    }
    push([0, last[31], last[30]], 3);
    text
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_of_other_programs() {
        // `openssl passwd -5 -salt saltstring 'Hello world!'`
        let hash = sha_crypt(b"Hello world!", b"saltstring");
        assert_eq!(hash, "5B8vYYiY.CVt1RlTTf8KbXBH3hsxY/GNooZaBBGWEc5");
        // `SELECT PASSWORD('secret')`
        assert_eq!(native("secret"), "*14E65567ABDB5135D0CFD9A70B3032C179A49EE7");
    }
}
