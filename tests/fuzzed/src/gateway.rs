//! The gateway's JSON mapping. Decoding any text or encoding any bytes must not panic, and a
//! decoded message must survive a round trip. The lenient dialect must give a request that both
//! accept the same meaning. A stream must have the same requests regardless of its chunk sizes.
//!
//! The first two bytes select the message type and the operation. The rest is the data.

use go_text::protojson::{METHODS, Message, Splitter};

pub fn run(input: &[u8]) {
    let [which, how, rest @ ..] = input else { return };
    let method = &METHODS[usize::from(*which) % METHODS.len()];
    let schema = if how & 1 == 0 { method.input } else { method.output };
    match how >> 1 & 3 {
        0 | 1 => {
            let lenient = go_text::protojson::decode_leniently(schema, rest);
            let strict = go_text::protojson::decode(schema, rest);
            assert!(strict.is_err() || strict == lenient, "{}", method.path);

            let Ok(message) = lenient else { return };
            let json =
                go_text::protojson::encode(schema, &message).expect("what was read can be written");
            let again = go_text::protojson::decode(schema, json.as_bytes());
            let again = again.expect("what was written can be read");
            let twice = go_text::protojson::encode(schema, &again).expect("as before");
            assert_eq!(json, twice, "{}", method.path);
            go_text::protojson::text(schema, &message).expect("what was read can be logged");
        }
        2 => {
            if let Ok(json) = go_text::protojson::encode(schema, rest) {
                go_text::protojson::decode(schema, json.as_bytes())
                    .expect("what was written can be read");
            }
            let _ = go_text::protojson::text(schema, rest);
        }
        _ => {
            let cut = usize::from(how >> 3).max(1);
            let whole = requests(schema, rest, usize::MAX);
            assert_eq!(requests(schema, rest, cut), whole, "in pieces of {cut}");
        }
    }
}

/// Decodes a stream that arrives in chunks of `cut` bytes. Its first invalid request is `None`, and
/// ends it.
fn requests(schema: &'static Message, bytes: &[u8], cut: usize) -> Vec<Option<Vec<u8>>> {
    let decode = |value: bytes::Bytes| go_text::protojson::decode_leniently(schema, &value).ok();
    let mut splitter = Splitter::default();
    let mut requests = Vec::new();
    for piece in bytes.chunks(cut) {
        splitter.push(piece);
        while let Some(value) = splitter.next_value().transpose() {
            requests.push(value.ok().and_then(decode));
            if requests.last() == Some(&None) {
                return requests;
            }
        }
    }
    requests.extend(splitter.finish().map(decode));
    requests
}
