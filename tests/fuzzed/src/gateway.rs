//! The gateway's JSON mapping. Decoding any text or encoding any bytes must not panic, and a
//! decoded message must survive a round trip. A stream must split into the same values regardless
//! of its chunk sizes.
//!
//! The first two bytes select the message type and the operation. The rest is the data.

use go_text::protojson::{METHODS, Splitter};

pub fn run(input: &[u8]) {
    let [which, how, rest @ ..] = input else { return };
    let method = &METHODS[usize::from(*which) % METHODS.len()];
    let schema = if how & 1 == 0 { method.input } else { method.output };
    match how >> 1 & 3 {
        0 | 1 => {
            let Ok(message) = go_text::protojson::decode_leniently(schema, rest) else { return };
            let json =
                go_text::protojson::encode(schema, &message).expect("what was read can be written");
            let again = go_text::protojson::decode(schema, json.as_bytes());
            let again = again.expect("what was written can be read");
            let twice = go_text::protojson::encode(schema, &again).expect("as before");
            assert_eq!(json, twice, "{}", method.path);
            let _ = go_text::protojson::text(schema, &message);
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
            assert_eq!(split(rest, cut), split(rest, usize::MAX), "in pieces of {cut}");
        }
    }
}

/// Splits a stream that arrives in chunks of `cut` bytes. Returns its values, and whether it was
/// valid.
fn split(bytes: &[u8], cut: usize) -> (Vec<bytes::Bytes>, bool) {
    let mut splitter = Splitter::default();
    let mut values = Vec::new();
    for piece in bytes.chunks(cut.min(bytes.len().max(1))) {
        splitter.push(piece);
        loop {
            match splitter.next_value() {
                Ok(Some(value)) => values.push(value),
                Ok(None) => break,
                Err(_) => return (values, false),
            }
        }
    }
    match splitter.finish() {
        Ok(last) => {
            values.extend(last);
            (values, true)
        }
        Err(_) => (values, false),
    }
}
