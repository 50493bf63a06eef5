//! Tests the filter with an independent HPACK encoder, alone and in front of the real server.

use httlib_hpack::{Decoder, Encoder};
use http::uri::Authority;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom, seq::SliceRandom};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::{
    Versions,
    h2::frames::{DATA, GOAWAY, RST_STREAM},
    testing::{frame, greeting, read_frame, serve},
};

const VALID: [&[u8]; 4] = [b"127.0.0.1:2379", b"[::1]:2379", b"etcd-0.etcd.svc", b"u%41@h:1"];
/// Values that real clients send, and some that none should.
const INVALID: [&[u8]; 10] = [
    b"#initially=[http://127.0.0.1:2379]",
    b"127.0.0.1:2379,127.0.0.2:2379",
    b"run%2Fetcd.sock",
    b"/run/etcd.sock",
    b"https://[::1]:2379",
    b"localhost:2379/",
    b"",
    b"\xff\xfe",
    b"a\0b\r\n",
    b"h\xc3\xb6st",
];

type Field = (Vec<u8>, Vec<u8>);

fn field(name: &str, value: impl AsRef<[u8]>) -> Field {
    (name.into(), value.as_ref().to_vec())
}

/// A client that uses every representation that HPACK and HTTP/2 allow.
struct Client {
    rng: StdRng,
    encoder: Encoder<'static>,
    /// Share of the requests with an invalid authority.
    invalid: f64,
}

impl Client {
    fn new(seed: u64, invalid: f64) -> Client {
        Client { rng: StdRng::seed_from_u64(seed), encoder: Encoder::default(), invalid }
    }

    /// Returns an authority and what the application must see.
    fn authority(&mut self) -> (Vec<u8>, &'static [u8]) {
        let rng = &mut self.rng;
        if !rng.random_bool(self.invalid) {
            let valid = *VALID.choose(rng).unwrap();
            return (valid.to_vec(), valid);
        }
        let length = match rng.random_range(0..40) {
            // Larger than the dynamic table, and larger than a frame.
            0 => rng.random_range(4000..20_000),
            1..8 => rng.random_range(1..200),
            _ => return (INVALID.choose(rng).unwrap().to_vec(), INVALID_AUTHORITY.as_bytes()),
        };
        let mut value: Vec<u8> = (0..length).map(|_| rng.random()).collect();
        value[rng.random_range(0..length)] = b'/';
        (value, INVALID_AUTHORITY.as_bytes())
    }

    /// Returns the frames of a request and the fields that the response must echo, sorted.
    fn request(&mut self, stream: u32) -> (Vec<u8>, Vec<Field>) {
        let (authority, seen) = self.authority();
        let rng = &mut self.rng;
        let path = format!("/etcdserverpb.KV/{}", rng.random_range(0..4));
        let mut fields = vec![
            field(":method", "POST"),
            field(":scheme", "http"),
            field(":path", &path),
            field(":authority", authority),
        ];
        fields.shuffle(rng);
        fields.push(field("content-type", "application/grpc"));
        let mut echoed = vec![field("authority", seen), field("path", path)];
        // Short values fill the table with many entries, and long ones evict them.
        for _ in 0..rng.random_range(0..8) {
            let length = if rng.random_ratio(1, 150) { 2500 } else { rng.random_range(0..3) };
            let extra = field(&format!("x-{}", rng.random_range(0..40)), "v".repeat(length));
            fields.push(extra.clone());
            echoed.push(extra);
        }
        echoed.sort();
        let block = self.encode(fields);
        (self.frames(stream, &block), echoed)
    }

    fn encode(&mut self, fields: Vec<Field>) -> Vec<u8> {
        let rng = &mut self.rng;
        let mut block = Vec::new();
        if rng.random_ratio(1, 60) {
            let size = *[0, 100, 700, 4096, 4096, 4096].choose(rng).unwrap();
            self.encoder.update_max_dynamic_size(size, &mut block).unwrap();
        }
        for (name, value) in fields {
            let indexing =
                [Encoder::WITH_INDEXING; 4].into_iter().chain([Encoder::NEVER_INDEXED, 0]);
            let indexing = *indexing.collect::<Vec<_>>().choose(rng).unwrap();
            let huffman = rng.random::<u8>() & (Encoder::HUFFMAN_NAME | Encoder::HUFFMAN_VALUE);
            let best = if rng.random_ratio(4, 5) { Encoder::BEST_FORMAT } else { 0 };
            self.encoder.encode((name, value, indexing | huffman | best), &mut block).unwrap();
        }
        block
    }

    fn frames(&mut self, stream: u32, mut block: &[u8]) -> Vec<u8> {
        let rng = &mut self.rng;
        let has_body: bool = rng.random();
        let mut frames = Vec::new();
        let mut kind = HEADERS;
        loop {
            let most = block.len().min(PAYLOAD_MAX_BYTES - 300);
            let length = if rng.random() { most } else { rng.random_range(0..=most) };
            let mut payload = block[..length].to_vec();
            let mut flags = 0;
            block = &block[length..];
            if kind == HEADERS {
                flags = rng.random::<u8>() & (PADDED | PRIORITY) | u8::from(!has_body);
                if flags & PRIORITY != 0 {
                    payload = [&[0, 0, 0, 0, 15], &payload[..]].concat();
                }
                if flags & PADDED != 0 {
                    let padding: u8 = rng.random();
                    payload = [&[padding], &payload[..], &vec![0; padding.into()]].concat();
                }
            }
            let is_last = block.is_empty() && rng.random_ratio(9, 10);
            frames.extend(frame(kind, flags | (END_HEADERS * u8::from(is_last)), stream, &payload));
            if is_last {
                break;
            }
            kind = CONTINUATION;
        }
        if has_body {
            // A body that looks like a header block must not be taken for one.
            let body = frame(HEADERS, END_HEADERS, stream, b"\x41\x01/");
            frames.extend(frame(DATA, END_STREAM, stream, &body));
        }
        frames
    }
}

/// Passes bytes through a filter. Its source and its reader both use pieces of random sizes.
async fn filtered(bytes: &[u8], rng: &mut StdRng) -> Vec<u8> {
    let (mut near, far) = tokio::io::duplex(*[1, 7, 100, 1 << 20].choose(rng).unwrap());
    let write = async move { near.write_all(bytes).await.unwrap() };
    let read = async {
        let mut filter = AuthorityFilter::new(far);
        let mut output = Vec::new();
        loop {
            let mut piece = vec![0; *[1, 9, 500, 9000].choose(rng).unwrap()];
            match filter.read(&mut piece).await.unwrap() {
                0 => return output,
                count => output.extend_from_slice(&piece[..count]),
            }
        }
    };
    tokio::join!(write, read).1
}

#[tokio::test]
async fn no_authority_fails_a_call() {
    for seed in 0..48 {
        let mut client = Client::new(seed, [0.02, 0.3, 1.0][seed as usize % 3]);
        let piece = [5, 61, 1000, 1 << 20][seed as usize % 4];
        let (connection, _server) = serve(Versions::All, None, piece);
        let (mut reader, mut writer) = tokio::io::split(connection);
        let mut decoder = Decoder::default();
        let mut bytes = greeting();
        for stream in (1..300).step_by(2) {
            let (frames, expected) = client.request(stream);
            bytes.extend(frames);
            let response = async {
                loop {
                    let (head, payload) = read_frame(&mut reader).await.expect("a response");
                    // A reset with NO_ERROR only says that the response did not need the body.
                    let is_error =
                        head.kind == GOAWAY || (head.kind == RST_STREAM && payload != [0; 4]);
                    assert!(!is_error, "seed {seed}, stream {stream}: {head:?} {payload:?}");
                    if head.kind == HEADERS {
                        return payload;
                    }
                }
            };
            let (written, mut block) = tokio::join!(writer.write_all(&bytes), response);
            written.unwrap();
            bytes.clear();
            let mut fields = Vec::new();
            decoder.decode(&mut block, &mut fields).unwrap();
            let mut echoed: Vec<Field> =
                fields.into_iter().map(|(name, value, _)| (name, value)).collect();
            assert_eq!(echoed.remove(0), field(":status", "200"));
            echoed.sort();
            assert_eq!(echoed, expected, "seed {seed}, stream {stream}");
        }
    }
}

#[tokio::test]
async fn connections_with_valid_authorities_pass_unchanged() {
    for seed in 0..20 {
        let mut client = Client::new(seed, 0.0);
        let mut bytes = greeting();
        (0..100).for_each(|number| bytes.extend(client.request(2 * number + 1).0));
        assert!(filtered(&bytes, &mut client.rng).await == bytes, "seed {seed}");
        // Whole frames are not even copied.
        let mut filter = AuthorityFilter::new(());
        assert_eq!(filter.filter(&bytes), bytes.len());
        assert_eq!((filter.ready.capacity(), filter.partial.capacity()), (0, 0));
    }
}

#[tokio::test]
async fn pipelined_and_corrupt_input_is_filtered_alike_in_any_pieces() {
    for seed in 0..200 {
        let mut client = Client::new(seed, 0.5);
        let mut bytes = greeting();
        (0..10).for_each(|number| bytes.extend(client.request(2 * number + 1).0));
        let rng = &mut client.rng;
        for _ in 0..seed % 4 {
            let at = rng.random_range(0..bytes.len());
            bytes[at] = rng.random();
        }
        assert!(filtered(&bytes, rng).await == filtered(&bytes, rng).await, "seed {seed}");
    }
}

#[test]
fn a_name_may_refer_to_a_replaced_entry() {
    let mut table = hpack::Table::default();
    let replacement = b"\x01\x07invalid".to_vec();
    assert_eq!(table.rewrite(b"\x41\x01/"), Ok(Some(replacement.clone())));
    // Index 62 names the replaced entry: first with an invalid value, then with a valid one.
    assert_eq!(table.rewrite(b"\x0f\x2f\x01#"), Ok(Some(replacement.clone())));
    assert_eq!(table.rewrite(b"\x7e\x01a"), Ok(Some(b"\x41\x01a".to_vec())));
    // Index 62 is now the valid entry, and 63 the replaced one.
    assert_eq!(table.rewrite(b"\xbe"), Ok(None));
    assert_eq!(table.rewrite(b"\x7e\x01#"), Ok(Some(replacement.clone())));
    assert_eq!(table.rewrite(b"\xbf"), Ok(Some(b"\xbe".to_vec())));
    assert_eq!(table.rewrite(b"\xc0"), Ok(Some(replacement)));
}

#[test]
fn huffman_coded_values_are_kept_exactly_when_the_library_accepts_them() {
    for byte in 0..=u8::MAX {
        for value in [vec![byte], vec![b'a', byte, b'b'], vec![b'[', byte, b']']] {
            let mut block = Vec::new();
            let input = (1, value.clone(), Encoder::HUFFMAN_VALUE);
            Encoder::default().encode(input, &mut block).unwrap();
            let is_kept = hpack::Table::default().rewrite(&block) == Ok(None);
            assert_eq!(is_kept, Authority::try_from(&value[..]).is_ok(), "{value:?}");
        }
    }
}

#[tokio::test]
async fn an_endless_header_block_closes_the_connection() {
    for payload in [&[][..], &[0x83; PAYLOAD_MAX_BYTES]] {
        let (mut connection, server) = serve(Versions::All, None, 4 * BLOCK_MAX_BYTES);
        let mut bytes = [greeting(), frame(HEADERS, 0, 1, &[])].concat();
        while bytes.len() < 2 * BLOCK_MAX_BYTES {
            bytes.extend(frame(CONTINUATION, 0, 1, payload));
        }
        connection.write_all(&bytes).await.unwrap();
        assert!(matches!(server.await.unwrap(), Err(crate::Broken::Http2(_))));
    }
}
