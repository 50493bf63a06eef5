//! Generates values like those of Kubernetes: running pods of deployments, 2 KB each in protobuf.
//!
//! One pod is encoded from `pod.txt`. The others are copies with random names, IDs, hashes,
//! addresses and times. Each line of the file is a field: `N:text`, `N=number`, or `N` followed by
//! the indented fields of a message.

use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint};
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};

/// Pods of one deployment.
const REPLICAS: u64 = 10;
const DIGITS: &[u8] = b"123456789";
const HEX: &[u8] = b"0123456789abcdef";
/// The letters of the names that Kubernetes generates.
const NAME: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
/// Bytes that are valid in the middle of a varint.
const VARINT: &[u8] = b"\x81\x8a\x93\x9c\xa5\xae\xb7\xc0\xc9\xd2\xdb\xe4\xed\xf6\xff";

/// The parts that vary: their bytes in the template, their alphabet, and how many consecutive pods
/// share a value.
const PARTS: [(&[u8], &[u8], u64); 13] = [
    (b"billing", NAME, 10 * REPLICAS),
    (b"checkout", NAME, REPLICAS),
    (b"7d9c6b58f4", NAME, REPLICAS),
    (b"b71e04d9-25ac-48f3-9d60-7c3fa8e1520b", HEX, REPLICAS),
    (b"6c1f9e3ab8274d50c9e7f1026ab43d8857e2c0b19f6a34d7e8b5021c4f9d7a63", HEX, REPLICAS),
    (b"x2kqz", NAME, 1),
    (b"m8w5t", NAME, 1),
    (b"3f8a1c52-9be4-4d07-a6c1-e05b72d9f438", HEX, 1),
    (b"d42b7f08e3915ac67b20f4d9c8e1637a05fb92c4e7d8136ab0594f2e6c7d81a9", HEX, 1),
    (b"5e9a07", HEX, 1),
    (b"31.86", DIGITS, 1),
    (b"57.93", DIGITS, 1),
    // The low bytes of the time.
    (b"\xa5\xb6\xc7", VARINT, 1),
];

#[derive(Clone, Debug)]
pub(crate) struct Pods {
    pod: Vec<u8>,
    /// The offsets of each of the parts.
    places: Vec<Vec<usize>>,
    made: u64,
    rng: SmallRng,
}

impl Pods {
    /// Starts the series of `seed`.
    pub(crate) fn new(seed: u64) -> Self {
        let lines: Vec<_> = include_str!("pod.txt").lines().collect();
        let pod = [&b"k8s\0"[..], &encode(&lines, 0)].concat();
        let find = |part| (0..pod.len()).filter(|&at| pod[at..].starts_with(part)).collect();
        let places = PARTS.iter().map(|(part, ..)| find(part)).collect();
        Self { pod, places, made: 0, rng: SmallRng::seed_from_u64(seed) }
    }

    pub(crate) fn next(&mut self) -> Bytes {
        for ((part, alphabet, shared), places) in PARTS.iter().zip(&self.places) {
            if !self.made.is_multiple_of(*shared) {
                continue;
            }
            for offset in (0..part.len()).filter(|&at| !part[at].is_ascii_punctuation()) {
                let drawn = alphabet[self.rng.random_range(0..alphabet.len())];
                places.iter().for_each(|place| self.pod[place + offset] = drawn);
            }
        }
        self.made += 1;
        Bytes::copy_from_slice(&self.pod)
    }
}

/// Encodes the message whose fields are indented by `depth`.
fn encode(lines: &[&str], depth: usize) -> Vec<u8> {
    let number = |text: &str| text.parse::<u32>().expect("the pod's file has a number here");
    let mut out = Vec::new();
    for field in lines.chunk_by(|_, next| next[depth..].starts_with(' ')) {
        let line = &field[0][depth..];
        let (tag, rest) = line.split_at(line.bytes().take_while(u8::is_ascii_digit).count());
        let body = match rest.split_at_checked(1) {
            Some(("=", value)) => {
                encode_key(number(tag), WireType::Varint, &mut out);
                encode_varint(number(value).into(), &mut out);
                continue;
            }
            Some((_, text)) => text.into(),
            None => encode(&field[1..], depth + 1),
        };
        encode_key(number(tag), WireType::LengthDelimited, &mut out);
        encode_varint(body.len() as u64, &mut out);
        out.extend_from_slice(&body);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_has_the_envelope_of_kubernetes_and_two_kilobytes() {
        let pod = Pods::new(1).next();
        assert!(pod.starts_with(b"k8s\0\n\t\n\x02v1\x12\x03Pod\x12"));
        assert_eq!(pod.len(), 2048);
        assert_eq!(pod, Pods::new(1).next());
    }

    #[test]
    fn every_variable_part_changes_on_schedule_in_all_places() {
        let mut pods = Pods::new(1);
        let made: Vec<_> = (0..=10 * REPLICAS).map(|_| pods.next()).collect();
        for ((part, _, shared), places) in PARTS.iter().zip(&pods.places) {
            let of = |pod: u64, place: usize| &made[pod as usize][place..place + part.len()];
            assert!(places.iter().all(|&place| of(shared - 1, place) == of(0, places[0])));
            assert_ne!(of(*shared, places[0]), of(0, places[0]));
        }
    }
}
