//! The header of the `age` format (https://age-encryption.org/v1): the key of the file, wrapped for each
//! recipient.
//!
//! ```text
//! age-encryption.org/v1
//! -> X25519 <share of a key that is used once>
//! <the file's key, encrypted with what that key and the recipient's make together>
//! --- <code that shows that nobody changed this>
//! ```

use std::io::{self, BufRead};

use aws_lc_rs::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, Salt},
    hmac,
    rand::{SecureRandom as _, SystemRandom},
};
use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD as BASE64};
use curve25519_dalek::MontgomeryPoint;

use super::{Keys, damaged};
use crate::error::{Error, Kind};

/// The first line.
pub(super) const VERSION: &str = "age-encryption.org/v1";
const X25519: &str = "X25519";
const INFO: &[u8] = b"age-encryption.org/v1/X25519";
/// Letters of a full line of a wrapped key.
const LINE: usize = 64;
/// The longest header that is read: hundreds of recipients.
const HEADER_MAX_BYTES: usize = 64 << 10;
/// Bytes of the file's key.
const KEY_BYTES: usize = 16;
const TAG_BYTES: usize = 16;

/// The key of one file.
pub(super) type FileKey = [u8; KEY_BYTES];

/// Random bytes.
pub(super) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system has random numbers");
    bytes
}

/// A key that follows from another one.
pub(super) fn derive(key: &[u8], salt: &[u8], info: &[u8]) -> [u8; 32] {
    let mut derived = [0; 32];
    let extracted = Salt::new(HKDF_SHA256, salt).extract(key);
    let info = [info];
    let expanded = extracted.expand(&info, HKDF_SHA256);
    expanded
        .and_then(|key| key.fill(&mut derived))
        .expect("32 bytes are a length of this algorithm");
    derived
}

/// The cipher of this key.
pub(super) fn cipher(key: &[u8; 32]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).expect("the key has 32 bytes"))
}

/// Each of these keys encrypts once.
fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

fn mac(key: &FileKey) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &derive(key, &[], b"header"))
}

/// Makes a file's key and its header.
pub(super) fn write_header(keys: &Keys) -> (FileKey, String) {
    let key: FileKey = random();
    let mut header = format!("{VERSION}\n");
    for recipient in &keys.recipients {
        let once: [u8; 32] = random();
        let share = MontgomeryPoint::mul_base_clamped(once).to_bytes();
        let together = MontgomeryPoint(*recipient).mul_clamped(once).to_bytes();
        let mut wrapped = key.to_vec();
        cipher(&derive(&together, &[share, *recipient].concat(), INFO))
            .seal_in_place_append_tag(only_nonce(), Aad::empty(), &mut wrapped)
            .expect("16 bytes can be encrypted");
        header += &format!("-> {X25519} {}\n{}\n", BASE64.encode(share), BASE64.encode(wrapped));
    }
    header += "---";
    let code = hmac::sign(&mac(&key), header.as_bytes());
    header += &format!(" {}\n", BASE64.encode(code));
    (key, header)
}

/// Reads a header up to its end, and finds the file's key.
pub(super) fn read_header(keys: &Keys, source: &mut impl BufRead) -> io::Result<FileKey> {
    let mut header = Vec::new();
    let mut found = None;
    let mut stanzas = 0;
    if line(source, &mut header)? != VERSION {
        return Err(io::Error::other(damaged("the age header is missing")));
    }
    loop {
        let first = line(source, &mut header)?;
        if let Some(code) = first.strip_prefix("--- ") {
            let Some(key) = found else { return Err(io::Error::other(unreadable(keys, stanzas))) };
            let covered = header.len() - code.len() - 2;
            let code = BASE64.decode(code).unwrap_or_default();
            return match hmac::verify(&mac(&key), &header[..covered], &code) {
                Ok(()) => Ok(key),
                Err(_) => Err(io::Error::other(damaged("the age header failed authentication"))),
            };
        }
        let Some(stanza) = first.strip_prefix("-> ") else {
            return Err(io::Error::other(damaged("the age header is malformed")));
        };
        stanzas += 1;
        let mut body = String::new();
        loop {
            let part = line(source, &mut header)?;
            body += &part;
            if part.len() < LINE {
                break;
            }
        }
        if found.is_none() {
            found = unwrap(keys, stanza, &body);
        }
    }
}

/// The next line without its end; `header` collects all of them.
fn line(source: &mut impl BufRead, header: &mut Vec<u8>) -> io::Result<String> {
    let begin = header.len();
    loop {
        let room = HEADER_MAX_BYTES - header.len();
        let buffer = source.fill_buf()?;
        if buffer.is_empty() || room == 0 {
            let why = if room == 0 { "the age header is too long" } else { "it is truncated" };
            return Err(io::Error::other(damaged(why)));
        }
        let buffer = &buffer[..buffer.len().min(room)];
        let end = buffer.iter().position(|byte| *byte == b'\n');
        let taken = end.map_or(buffer.len(), |end| end + 1);
        header.extend_from_slice(&buffer[..taken]);
        source.consume(taken);
        if end.is_some() {
            let line = header[begin..header.len() - 1].to_vec();
            return String::from_utf8(line)
                .map_err(|_| io::Error::other(damaged("the age header is not valid UTF-8")));
        }
    }
}

/// The file's key, if this is wrapped for one of ours.
fn unwrap(keys: &Keys, stanza: &str, body: &str) -> Option<FileKey> {
    let share = stanza.strip_prefix(X25519)?.strip_prefix(' ')?;
    let share = <[u8; 32]>::try_from(BASE64.decode(share).ok()?).ok()?;
    let wrapped = BASE64.decode(body).ok().filter(|body| body.len() == KEY_BYTES + TAG_BYTES)?;
    keys.identities.iter().find_map(|secret| {
        let recipient = MontgomeryPoint::mul_base_clamped(*secret).to_bytes();
        let together = MontgomeryPoint(share).mul_clamped(*secret).to_bytes();
        if together == [0; 32] {
            return None;
        }
        let mut wrapped = wrapped.clone();
        let cipher = cipher(&derive(&together, &[share, recipient].concat(), INFO));
        let key = cipher.open_in_place(only_nonce(), Aad::empty(), &mut wrapped).ok()?;
        FileKey::try_from(&*key).ok()
    })
}

fn unreadable(keys: &Keys, recipients: usize) -> Error {
    let text = match keys.decrypt() {
        true => format!(
            "the object is encrypted for {recipients} other public keys; provide the secret \
             key for one of them"
        ),
        false => "the object is encrypted; provide the file that contains its secret key \
             (AGE-SECRET-KEY-1...)"
            .to_owned(),
    };
    Error::new(Kind::Keys, text)
}
