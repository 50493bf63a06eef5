//! Encryption keys in the format of `age-keygen`.

#![allow(deprecated, reason = "`age` prefers post-quantum keys, but existing backups use X25519")]

use std::{fmt, path::Path};

use age::{
    secrecy::{ExposeSecret as _, SecretSlice, SecretString},
    x25519::{Identity, Recipient},
};

use crate::error::{Error, Kind};

/// A key file has a few hundred bytes.
const FILE_MAX_BYTES: u64 = 1 << 20;
/// The points of small order on Curve25519. No secret key belongs to them, and `age` panics if it
/// is asked to encrypt for one. Keys compare as field elements, so this covers their other
/// encodings.
const SMALL_ORDER: [&str; 5] = [
    "age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq5cu47z",
    "age1qyqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqj7vrya",
    "age1ur4h5lpmgxu2u9jku0a0r87ydtdqnr0tnsetrlvxvgz3vh6fhqqqzyt4v9",
    "age1t7wft09r2zxzfvwsk92eeql0tvzyghxytqwgapkcyf8dm5ylz9ts6wm9s8",
    "age1anlllllllllllllllllllllllllllllllllllllllllllllllals4n2t7m",
];

/// The keys that backups are encrypted for and decrypted with. Without any, nothing is encrypted.
#[derive(Clone, Default)]
pub struct Keys {
    /// Public keys. The secret key of any one of them decrypts an object.
    pub(super) recipients: Vec<Recipient>,
    pub(super) identities: Vec<Identity>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keys({} public, {} secret)", self.recipients.len(), self.identities.len())
    }
}

impl Keys {
    /// Reads a file with one secret or public key on each line. A secret key implies its public
    /// key.
    pub fn read(path: &Path) -> Result<Keys, Error> {
        if go_text::secret::is_in(&path.to_string_lossy()) {
            let text =
                "cannot use the encryption key: expected the path of a file, not its contents";
            return Err(Error::new(Kind::Settings, text.to_owned()));
        }
        let failed = |why: String| {
            let text = format!("cannot use the encryption key {}: {why}", path.display());
            Error::new(Kind::Settings, text)
        };
        let io = |error: std::io::Error| failed(go_text::error::system(&error));
        if std::fs::metadata(path).map_err(io)?.len() > FILE_MAX_BYTES {
            return Err(failed("the file is too large to be a key file".to_owned()));
        }
        let bytes = SecretSlice::from(std::fs::read(path).map_err(io)?);
        let text = go_text::encoding::decode(bytes.expose_secret());
        let text = SecretString::from(text.map_err(failed)?);
        Keys::parse(text.expose_secret()).map_err(failed)
    }

    /// Parses the text of a key file. The error never quotes it.
    pub fn parse(text: &str) -> Result<Keys, String> {
        let mut keys = Keys::default();
        for (line, number) in text.lines().map(str::trim).zip(1..) {
            if !line.is_empty() && !line.starts_with('#') {
                keys.add(line).map_err(|why| format!("line {number} {why}"))?;
            }
        }
        if keys.recipients.is_empty() {
            return Err("the file contains no key; generate one with age-keygen".to_owned());
        }
        keys.recipients.sort_by_cached_key(Recipient::to_string);
        keys.recipients.dedup();
        Ok(keys)
    }

    fn add(&mut self, line: &str) -> Result<(), &'static str> {
        // Bech32 allows either case, but `age` accepts only the one that it writes.
        let upper = SecretString::from(line.to_ascii_uppercase());
        let upper = upper.expose_secret();
        if upper.starts_with("AGE-SECRET-KEY-PQ-") || upper.starts_with("AGE1PQ1") {
            return Err("is a post-quantum key, which is not supported yet");
        }
        if let Ok(identity) = upper.parse::<Identity>() {
            self.recipients.push(identity.to_public());
            self.identities.push(identity);
            return Ok(());
        }
        let lower = SecretString::from(line.to_ascii_lowercase());
        let recipient = lower.expose_secret().parse::<Recipient>().ok();
        let recipient = recipient
            .filter(|key| !SMALL_ORDER.iter().any(|weak| weak.parse().as_ref() == Ok(key)))
            .ok_or(
                "is not a valid age key; expected AGE-SECRET-KEY-1... or age1..., as generated \
                 by age-keygen",
            )?;
        self.recipients.push(recipient);
        Ok(())
    }

    /// Whether new objects are encrypted.
    pub fn encrypt(&self) -> bool {
        !self.recipients.is_empty()
    }

    /// Whether there is a secret key.
    pub fn decrypt(&self) -> bool {
        !self.identities.is_empty()
    }

    /// The public keys (`age1...`) that new objects are encrypted for, sorted and without
    /// duplicates.
    pub fn recipients(&self) -> Vec<String> {
        self.recipients.iter().map(Recipient::to_string).collect()
    }

    /// Those of the [recipients](Keys::recipients) whose secret key is here.
    pub fn identities(&self) -> Vec<String> {
        let is_ours = |key: &&Recipient| self.identities.iter().any(|own| own.to_public() == **key);
        self.recipients.iter().filter(is_ours).map(Recipient::to_string).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both were generated by `age-keygen` for these tests.
    const FILE: &str = include_str!("testdata/key.txt");
    const OTHER: &str = include_str!("testdata/other.txt");

    fn public(file: &str) -> &str {
        file.lines().find_map(|line| line.strip_prefix("# public key: ")).unwrap()
    }

    #[test]
    fn a_file_in_utf_16_is_read_and_a_key_in_place_of_its_path_is_not_repeated() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = format!("\u{feff}{FILE}");
        std::fs::write(&file, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
            .unwrap();
        assert_eq!(Keys::read(file.path()).unwrap().recipients(), [public(FILE)]);
        let error = Keys::read(Path::new(FILE)).unwrap_err().to_string();
        assert!(error.contains("expected the path") && !error.contains("AGE-"), "{error}");
    }

    #[test]
    fn files_of_age_keygen_are_read() {
        let keys = Keys::parse(FILE).unwrap();
        assert!(keys.encrypt() && keys.decrypt());
        assert_eq!(keys.recipients(), [public(FILE)]);
        assert_eq!(format!("{keys:?}"), "Keys(1 public, 1 secret)");
        let only_public = Keys::parse(public(FILE)).unwrap();
        assert!(only_public.encrypt() && !only_public.decrypt());
        assert_eq!(only_public.recipients(), [public(FILE)]);
    }

    #[test]
    fn recipients_are_sorted_and_identities_are_those_with_a_secret_key() {
        let keys = Keys::parse(&[public(OTHER), FILE, public(FILE)].join("\n")).unwrap();
        let mut both = [public(FILE), public(OTHER)];
        both.sort_unstable();
        assert_eq!(keys.recipients(), both);
        assert_eq!(keys.identities(), [public(FILE)]);
    }

    #[test]
    fn case_line_endings_and_a_byte_order_mark_do_not_matter() {
        let windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in [windows, FILE.to_lowercase(), public(FILE).to_uppercase()] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(Keys::read(file.path()).unwrap().recipients(), [public(FILE)]);
        }
    }

    #[test]
    fn invalid_keys_are_rejected_without_being_shown() {
        let secret = FILE.lines().last().unwrap();
        let wrong = format!("{}Q", &secret[..secret.len() - 1]);
        for text in ["", "# only\n", &wrong, &secret[..40], "ssh-ed25519 AAAA", "age1pq1xyz"] {
            let error = Keys::parse(text).unwrap_err();
            assert!(!error.contains(&secret[16..30]), "{error}");
        }
    }

    #[test]
    fn public_keys_of_small_order_are_rejected() {
        // The field's prime, the prime plus one, and a point with its unused top bit set.
        let other_encodings = [
            "age1ahlllllllllllllllllllllllllllllllllllllllllllllllalsn46ayy",
            "age1amlllllllllllllllllllllllllllllllllllllllllllllllalselrwrv",
            "age1ur4h5lpmgxu2u9jku0a0r87ydtdqnr0tnsetrlvxvgz3vh6fhzqqxqejhu",
        ];
        for key in SMALL_ORDER.iter().chain(&other_encodings) {
            assert!(key.parse::<Recipient>().is_ok(), "{key}");
            assert!(Keys::parse(key).unwrap_err().starts_with("line 1 is not a valid"), "{key}");
        }
    }
}
