//! Round trips, and the errors for corrupt objects.

use proptest::prelude::*;

use super::*;

fn keys() -> Keys {
    Keys::parse(include_str!("testdata/key.txt")).unwrap()
}

fn other_keys() -> Keys {
    Keys::parse(include_str!("testdata/other.txt")).unwrap()
}

fn data(bytes: usize) -> Vec<u8> {
    // The data is incompressible, so that its size determines the number of encrypted chunks.
    let mut state = 1u64;
    let next = |state: &mut u64| {
        *state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (*state >> 56) as u8
    };
    (0..bytes).map(|_| next(&mut state)).collect()
}

#[test]
fn sealed_data_survives_a_round_trip() {
    for bytes in [0, 1, 65_500, 65_536, 200_000] {
        for keys in [Keys::default(), keys()] {
            let data = data(bytes);
            let sealed = seal(&keys, &data);
            assert_eq!(sealed.starts_with(b"age-encryption.org/v1\n"), keys.encrypt());
            assert!(open(&keys, &sealed, bytes as u64).unwrap() == data);
            if bytes > 0 {
                let error = open(&keys, &sealed, bytes as u64 - 1).unwrap_err();
                assert_eq!(error.kind, Kind::TooLarge);
            }
        }
    }
}

/// Written by `age -r` 1.3.1 for two recipients, from the output of `zstd`.
#[test]
fn files_from_the_age_and_zstd_tools_open() {
    let file = include_bytes!("testdata/of_tools.zst.age");
    for keys in [keys(), other_keys()] {
        assert_eq!(open(&keys, file, 1000).unwrap(), b"written by the tools\n");
    }
}

#[test]
fn a_missing_or_wrong_key_is_reported() {
    let sealed = seal(&keys(), "secret");
    let error = open(&Keys::default(), &sealed, 100).unwrap_err();
    assert_eq!(error.kind, Kind::Keys);
    assert!(error.to_string().contains("provide the file that contains its secret key"), "{error}");
    let error = open(&other_keys(), &sealed, 100).unwrap_err();
    assert!(error.to_string().contains("encrypted for another public key"), "{error}");
}

#[test]
fn every_truncation_and_every_change_is_detected() {
    let data = data(140_000);
    for keys in [Keys::default(), keys()] {
        let sealed = seal(&keys, &data);
        let header = sealed.len() - data.len();
        let whole_pieces = header.saturating_sub(100)..header + 100;
        let cuts = (0..300).chain(whole_pieces).chain([sealed.len() / 2, sealed.len() - 1]);
        for end in cuts.filter(|end| *end < sealed.len()) {
            let error = open(&keys, &sealed[..end], u64::MAX).unwrap_err();
            assert!([Kind::Corrupt, Kind::Keys].contains(&error.kind), "{end}: {error}");
        }
        for at in (0..400).chain([sealed.len() / 2, sealed.len() - 1]) {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            // Some bits of zstd's header do not affect the content.
            assert!(!open(&keys, &changed, u64::MAX).is_ok_and(|opened| opened != data), "{at}");
        }
    }
}

#[test]
fn missing_final_chunks_are_detected() {
    let sealed = seal(&keys(), data(200_000));
    let begin = sealed.windows(5).position(|part| part == b"\n--- ").unwrap() + 49;
    let cut = &sealed[..begin + 16 + 2 * (65_536 + 16)];
    let error = open(&keys(), cut, u64::MAX).unwrap_err();
    assert_eq!(error.to_string(), "the object is corrupt: it is truncated");
}

#[test]
fn a_stream_opens_only_if_it_was_finished() {
    let data = data(300_000);
    for (keys, finish) in [(keys(), true), (keys(), false), (Keys::default(), false)] {
        let mut sealed = Vec::new();
        let mut sealer = Sealer::new(&keys, 3, &mut sealed).unwrap();
        data.chunks(10_000).for_each(|chunk| sealer.write_all(chunk).unwrap());
        sealer.flush().unwrap();
        if finish {
            sealer.finish().unwrap();
        } else {
            drop(sealer);
        }
        let mut opened = Vec::new();
        let result = Opener::new(&keys, &sealed[..], u64::MAX).unwrap().read_to_end(&mut opened);
        match result {
            Ok(_) => assert!(finish && opened == data),
            Err(error) => assert!(!finish && error.to_string().ends_with("it is truncated")),
        }
    }
}

/// The last chunk may be full, so `age` has to try both readings of it.
#[test]
fn payloads_around_a_chunk_boundary_open_and_take_no_trailing_data() {
    let overhead = seal(&Keys::default(), data(65_000)).len() - 65_000;
    for bytes in 65_535 - overhead..=65_537 - overhead {
        let mut sealed = seal(&keys(), data(bytes));
        assert!(open(&keys(), &sealed, u64::MAX).unwrap() == data(bytes));
        sealed.push(0);
        assert_eq!(open(&keys(), &sealed, u64::MAX).unwrap_err().kind, Kind::Corrupt);
    }
}

#[test]
fn an_endless_header_is_rejected() {
    for byte in *b"x\n" {
        let source = b"age-encryption.org/v1\n-> ".chain(std::io::repeat(byte));
        let error = Opener::new(&keys(), source, u64::MAX).err().unwrap();
        assert_eq!(error.to_string(), "the object is corrupt: the age header is too long");
    }
}

#[test]
fn an_error_of_the_source_is_not_taken_for_corruption() {
    struct Failing;
    impl std::io::Read for Failing {
        fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
            Err(std::io::Error::other(Error::new(Kind::Timeout, String::new())))
        }
    }
    let keys = keys();
    let sealed = seal(&keys, data(100_000));
    for end in [30, 70_000] {
        let result = Opener::new(&keys, sealed[..end].chain(Failing), u64::MAX)
            .and_then(|mut opener| opener.read_to_end(&mut Vec::new()).map_err(stream::error));
        assert_eq!(result.unwrap_err().kind, Kind::Timeout);
    }
}

proptest! {
    #[test]
    fn arbitrary_input_never_panics(
        mut noise: Vec<u8>,
        begin in prop::sample::select(vec!["", "age-encryption.org/v1\n-> X25519 ", "\u{28}"]),
    ) {
        noise.splice(0..0, begin.bytes());
        let _ = open(&keys(), &noise, 1 << 20);
    }
}
