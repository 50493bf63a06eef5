//! Formats an encoded message in protobuf's text format, on one line, for the log.

use super::{DEPTH_MAX, Kind, Message, encode::Head};

/// Writes an encoded `message` as text: `name:value name:{name:value}`. Returns `None` if it is
/// malformed or has packed numbers.
pub fn text(schema: &Message, message: &[u8]) -> Option<String> {
    let mut out = String::with_capacity(message.len() * 2);
    write_message(schema, message, &mut out, DEPTH_MAX)?;
    Some(out)
}

fn write_message(schema: &Message, mut bytes: &[u8], out: &mut String, depth: u32) -> Option<()> {
    let depth = depth.checked_sub(1)?;
    let mut separator = "";
    while !bytes.is_empty() {
        let Head { field, number, length } = Head::read(schema, &mut bytes)?;
        let content = bytes.split_off(..length)?;
        let Some(field) = field else { continue };
        out.extend([separator, field.name, ":"]);
        separator = " ";

        match field.kind {
            Kind::Message(schema) => {
                out.push('{');
                write_message(schema, content, out, depth)?;
                out.push('}');
            }
            Kind::String | Kind::Bytes => quote(content, out),
            Kind::Bool => out.push_str(if number == 0 { "false" } else { "true" }),
            Kind::Enum(names) if let Some(name) = names.name(number as i32) => out.push_str(name),
            Kind::Enum(_) | Kind::Int32 => out.push_str(&(number as i32).to_string()),
            Kind::Int64 => out.push_str(&(number as i64).to_string()),
            Kind::Uint32 | Kind::Uint64 => out.push_str(&number.to_string()),
        }
    }
    Some(())
}

/// Appends a quoted string. Bytes that are not valid UTF-8 are written as `\xNN`.
fn quote(bytes: &[u8], out: &mut String) {
    out.push('"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' => out.push_str("\\\""),
                '\\' => out.push_str("\\\\"),
                '\n' => out.push_str("\\n"),
                '\r' => out.push_str("\\r"),
                '\t' => out.push_str("\\t"),
                c if c < ' ' || c == '\u{7f}' => out.push_str(&format!("\\x{:02x}", u32::from(c))),
                c => out.push(c),
            }
        }
        for byte in chunk.invalid() {
            out.push_str(&format!("\\x{byte:02x}"));
        }
    }
    out.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_one_line_without_defaults() {
        let range = crate::protojson::method("/etcdserverpb.KV/Range").unwrap().input;
        // key "a\"\xff\n", range_end "é", limit 3, sort_order DESCEND, serializable.
        let wire = [
            &[0x0a, 4][..],
            b"a\"\xff\n",
            &[0x12, 2],
            "é".as_bytes(),
            &[0x18, 3, 0x28, 2, 0x38, 1],
        ];
        let expected =
            r#"key:"a\"\xff\n" range_end:"é" limit:3 sort_order:DESCEND serializable:true"#;
        assert_eq!(text(range, &wire.concat()).unwrap(), expected);
        assert_eq!(text(range, &[]).unwrap(), "");
        assert!(text(range, &[0x0a, 9]).is_none());
        let txn = crate::protojson::method("/etcdserverpb.KV/Txn").unwrap().input;
        // success: request_range { key: "b" }, request_delete_range {}.
        let wire = [&[0x12, 5, 0x0a, 3, 0x0a, 1][..], b"b", &[0x12, 2, 0x1a, 0]].concat();
        let expected = r#"success:{request_range:{key:"b"}} success:{request_delete_range:{}}"#;
        assert_eq!(text(txn, &wire).unwrap(), expected);
    }
}
