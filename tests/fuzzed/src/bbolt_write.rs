//! A file from the bbolt writer must pass the check, and read back with the same content.
//!
//! The input is a list of entries of three bytes each: the bucket with the scales of the lengths,
//! the key length, and the value length.

use std::collections::BTreeMap;

use backend::bbolt::{Db, Writer};

type Content = BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Vec<u8>>>;

pub fn run(input: &[u8]) {
    let mut content = Content::new();
    let mut total = 0;
    for (number, entry) in input.as_chunks::<3>().0.iter().enumerate() {
        let bucket = entry[0] & 3;
        let key = usize::from(entry[1]);
        let value = usize::from(entry[2]);
        let key_len = 1 + if entry[0] & 4 == 0 { key } else { key * 120 };
        let value_len = match entry[0] >> 3 & 3 {
            0 => value,
            1 => value * 16,
            2 => value * 64,
            _ => value * 2000,
        };
        total += key_len + value_len;
        if total > 4 << 20 {
            break;
        }
        let mut name = (number as u32).wrapping_mul(0x9E37_79B9).to_be_bytes().to_vec();
        name.resize(key_len, b'k');
        let entries = content.entry(vec![b'a' + bucket]).or_default();
        entries.insert(name, vec![number as u8; value_len]);
    }
    let mut first = Writer::measure();
    feed(&mut first, &content);
    let plan = first.finish().expect("sorted input");
    let mut file = Vec::new();
    let mut sink = |piece: &[u8]| {
        file.extend_from_slice(piece);
        Ok(())
    };
    let mut second = Writer::stream(&plan, &mut sink).expect("a vector takes bytes");
    feed(&mut second, &content);
    assert_eq!(second.finish().expect("the same input"), plan);
    assert_eq!(file.len() as u64, plan.bytes());

    let db = Db::open(&file).expect("a file");
    db.check(&mut |fault| panic!("{fault}")).expect("bytes are read");
    let mut read = Content::new();
    let mut names = db.root().cursor();
    while let Some(name) = names.next().expect("a root") {
        let bucket = db.bucket(name.key).expect("a root").expect("a bucket");
        let entries = read.entry(name.key.to_vec()).or_default();
        let mut cursor = bucket.cursor();
        while let Some(entry) = cursor.next().expect("an entry") {
            entries.insert(entry.key.to_vec(), entry.value.to_vec());
        }
    }
    assert!(read == content);
}

fn feed(writer: &mut Writer<'_>, content: &Content) {
    for (name, entries) in content {
        writer.begin(name).expect("names ascend");
        for (key, value) in entries {
            writer.entry(key, value).expect("keys ascend");
        }
    }
}
