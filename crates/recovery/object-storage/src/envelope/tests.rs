//! Sealing and opening, and what is said of damaged objects.

use std::io::{Read as _, Write as _};

use proptest::prelude::*;

use super::*;

fn keys() -> Keys {
    Keys::parse(include_str!("testdata/key.txt")).unwrap()
}

fn other_keys() -> Keys {
    Keys::parse(include_str!("testdata/other.txt")).unwrap()
}

fn data(bytes: usize) -> Vec<u8> {
    // Does not compress, so that the payload has as many pieces.
    let mut state = 1u64;
    let next = |state: &mut u64| {
        *state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (*state >> 56) as u8
    };
    (0..bytes).map(|_| next(&mut state)).collect()
}

#[test]
fn what_is_sealed_opens() {
    for bytes in [0, 1, 65_500, 65_536, 200_000] {
        for keys in [Keys::default(), keys()] {
            let data = data(bytes);
            let sealed = seal(&keys, &data);
            assert_eq!(sealed.starts_with(b"age-encryption.org/v1\n"), keys.encrypt());
            assert!(open(&keys, &sealed, bytes as u64).unwrap() == data);
            if bytes > 0 {
                let error = open(&keys, &sealed, bytes as u64 - 1).unwrap_err();
                assert_eq!(error.kind(), Kind::TooLarge);
            }
        }
    }
}

/// Written by `age -r` 1.3.1 for two recipients, from the output of `zstd`.
#[test]
fn files_of_the_tools_open() {
    let file = include_bytes!("testdata/of_tools.zst.age");
    for keys in [keys(), other_keys()] {
        assert_eq!(open(&keys, file, 1000).unwrap(), b"written by the tools\n");
    }
}

#[test]
fn wrong_keys_are_named() {
    let sealed = seal(&keys(), "secret");
    let error = open(&Keys::default(), &sealed, 100).unwrap_err();
    assert_eq!(error.kind(), Kind::Keys);
    assert!(error.to_string().contains("provide the file that contains its secret key"), "{error}");
    let error = open(&other_keys(), &sealed, 100).unwrap_err();
    assert!(error.to_string().contains("encrypted for 1 other public keys"), "{error}");
}

#[test]
fn every_cut_and_every_change_is_found() {
    let data = data(140_000);
    for keys in [Keys::default(), keys()] {
        let sealed = seal(&keys, &data);
        let header = sealed.len() - data.len();
        let whole_pieces = header.saturating_sub(100)..header + 100;
        let cuts = (0..300).chain(whole_pieces).chain([sealed.len() / 2, sealed.len() - 1]);
        for end in cuts.filter(|end| *end < sealed.len()) {
            let error = open(&keys, &sealed[..end], u64::MAX).unwrap_err();
            assert!([Kind::Damaged, Kind::Keys].contains(&error.kind()), "{end}: {error}");
        }
        for at in (0..400).chain([sealed.len() / 2, sealed.len() - 1]) {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            // A bit in zstd's header may mean nothing to the content.
            assert!(!open(&keys, &changed, u64::MAX).is_ok_and(|opened| opened != data), "{at}");
        }
    }
}

#[test]
fn pieces_that_are_missing_at_the_end_are_found() {
    let sealed = seal(&keys(), data(200_000));
    let begin = sealed.windows(5).position(|part| part == b"\n--- ").unwrap() + 49;
    let cut = &sealed[..begin + 16 + 2 * (65_536 + 16)];
    let error = open(&keys(), cut, u64::MAX).unwrap_err();
    assert_eq!(error.to_string(), "the object is corrupt: it is truncated");
}

#[test]
fn streams_are_the_same() {
    let data = data(300_000);
    let mut sealer = Sealer::new(&keys(), 3, Vec::new()).unwrap();
    let mut sealed = Vec::new();
    for chunk in data.chunks(10_000) {
        sealer.write_all(chunk).unwrap();
        sealed.append(sealer.target());
    }
    sealed.extend(sealer.finish().unwrap());
    let mut opened = Vec::new();
    let mut opener = Opener::new(&keys(), &sealed[..], u64::MAX).unwrap();
    opener.read_to_end(&mut opened).unwrap();
    assert!(opened == data);
}

proptest! {
    #[test]
    fn nothing_that_is_read_panics(
        mut noise: Vec<u8>,
        begin in prop::sample::select(vec!["", "age-encryption.org/v1\n-> X25519 ", "\u{28}"]),
    ) {
        noise.splice(0..0, begin.bytes());
        let _ = open(&keys(), &noise, 1 << 20);
    }
}
