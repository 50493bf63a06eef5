//! The output of the commands that etcd's etcdctl lacks: records of named values, which can be
//! printed in any format.

use std::{
    io::{BufWriter, Write, stdout},
    time::Duration,
};

use backup::plan::Moment;
use go_flags::{
    exit::Outcome,
    format::{Format, table},
};
use go_text::{
    duration,
    json::{self, Object},
    quote::quote,
    size,
};

/// A value of a record. Tables and text show its unit. JSON has plain numbers, and times as
/// strings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Text(String),
    Number(u64),
    /// A member or cluster ID.
    Id(u64),
    Bytes(u64),
    /// A duration in milliseconds.
    Took(u64),
    /// A time in Unix milliseconds, or 0 for never.
    Moment(u64),
    /// A whole JSON value, for that format.
    Json(String),
}

/// Named values in the order of printing. The names are those of the JSON format.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// The values that all formats show.
    pub columns: Vec<(&'static str, Value)>,
    /// The values that only the JSON and fields formats show.
    pub details: Vec<(&'static str, Value)>,
}

pub enum Records<'a> {
    List(&'a [Record]),
    /// A list, and the text that replaces it in the simple format.
    WithText(&'a [Record], &'a str),
    /// One record, and the text that replaces it in the simple format.
    One(&'a Record, &'a str),
}

impl Records<'_> {
    pub fn print(&self, format: Format) -> Outcome {
        let mut out = BufWriter::new(stdout().lock());
        out.write_all(self.text(format)?.as_bytes())?;
        Ok(out.flush()?)
    }

    pub(crate) fn text(&self, format: Format) -> Result<String, go_flags::exit::Failure> {
        let list = match self {
            Records::List(list) | Records::WithText(list, _) => *list,
            Records::One(record, _) => std::slice::from_ref(*record),
        };
        Ok(match (format, self) {
            (Format::Simple, Records::WithText(_, text) | Records::One(_, text)) => {
                (*text).to_owned()
            }
            (Format::Simple, Records::List(_)) => {
                list.iter().map(|record| record.cells().join(", ") + "\n").collect()
            }
            (Format::Table, _) => {
                let headings = list.first().map(Record::headings).unwrap_or_default();
                let headings: Vec<&str> = headings.iter().map(String::as_str).collect();
                table(&headings, &list.iter().map(Record::cells).collect::<Vec<_>>())
            }
            (Format::Json, _) => {
                let mut text = String::new();
                match self {
                    Records::One(record, _) => record.json(&mut text),
                    _ => json::array(&mut text, list, |out, record| record.json(out)),
                }
                text + "\n"
            }
            (Format::Fields, _) => list.iter().map(Record::fields).collect(),
            (Format::Protobuf, _) => return Err(Format::unsupported("protobuf")),
        })
    }
}

impl Record {
    pub fn headings(&self) -> Vec<String> {
        self.columns.iter().map(|(name, _)| heading(name)).collect()
    }

    fn cells(&self) -> Vec<String> {
        self.columns.iter().map(|(_, value)| value.human_readable()).collect()
    }

    fn json(&self, out: &mut String) {
        json::object(out, |o| self.members(o));
    }

    fn members(&self, o: &mut Object<'_>) {
        for (name, value) in self.columns.iter().chain(&self.details) {
            match value {
                Value::Text(text) => o.text_always(name, text),
                Value::Json(json) => o.number_always(name, json),
                Value::Moment(0) => o.null(name),
                Value::Moment(ms) => o.text_always(name, &Moment(*ms).to_string()),
                Value::Id(id) => o.text_always(name, &format!("{id:x}")),
                Value::Number(number) | Value::Bytes(number) | Value::Took(number) => {
                    o.number_always(name, number);
                }
            }
        }
    }

    fn fields(&self) -> String {
        let line = |(name, value): &(&'static str, Value)| {
            let value = match value {
                Value::Text(text) | Value::Json(text) => quote(text),
                Value::Moment(_) => quote(value.human_readable()),
                Value::Id(id) => format!("{id:x}"),
                Value::Number(number) | Value::Bytes(number) | Value::Took(number) => {
                    number.to_string()
                }
            };
            format!("\"{}\" : {value}\n", camel(name))
        };
        self.columns.iter().chain(&self.details).map(line).collect::<String>() + "\n"
    }
}

impl Value {
    fn human_readable(&self) -> String {
        match self {
            Value::Text(text) | Value::Json(text) => text.clone(),
            Value::Number(number) => number.to_string(),
            Value::Id(id) => format!("{id:x}"),
            Value::Bytes(bytes) => size::bytes(*bytes),
            Value::Took(ms) => duration::format(Duration::from_millis(*ms)),
            Value::Moment(0) => String::new(),
            Value::Moment(ms) => Moment(*ms).to_string(),
        }
    }
}

/// Returns a column's heading in the words of the plain output. JSON keeps the names, because
/// programs read them.
fn heading(name: &str) -> String {
    let words = match name {
        "base" => "last full backup",
        "bases" => "full backups",
        "behind_ms" => "lag",
        "bytes" => "uses",
        "doing" => "activity",
        "entries" => "entries applied",
        "error" => "problems",
        "failures_in_a_row" => "consecutive failures",
        "fetched" => "downloaded",
        "hashes" => "hashes compared",
        "history" => "timeline",
        "restored" => "last test restore",
        "revision" => "restorable revision",
        "silent_ms" => "since last contact",
        "source" => "set by",
        "time" => "restorable time",
        "took_ms" => "duration",
        _ => name.strip_suffix("_ms").unwrap_or(name),
    };
    words.replace('_', " ").to_uppercase()
}

/// Converts `behind_ms` to `BehindMs`.
fn camel(name: &str) -> String {
    let word = |word: &str| {
        let mut letters = word.chars();
        let first = letters.next().map(|first| first.to_ascii_uppercase());
        first.into_iter().chain(letters).collect::<String>()
    };
    name.split('_').map(word).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_printed_in_every_format() {
        let record = Record {
            columns: vec![
                ("endpoint", Value::Text("a:1".to_owned())),
                ("behind_ms", Value::Took(1500)),
                ("base", Value::Moment(0)),
            ],
            details: vec![("bytes", Value::Bytes(2_000_000)), ("member_id", Value::Id(0xab))],
        };
        let list = [record.clone()];
        let shown = |records: &Records<'_>, format| records.text(format).unwrap();
        assert_eq!(shown(&Records::List(&list), Format::Simple), "a:1, 1.5s, \n");
        let json =
            r#"{"endpoint":"a:1","behind_ms":1500,"base":null,"bytes":2000000,"member_id":"ab"}"#;
        assert_eq!(shown(&Records::List(&list), Format::Json), format!("[{json}]\n"));
        assert_eq!(shown(&Records::One(&record, "text\n"), Format::Json), format!("{json}\n"));
        assert_eq!(shown(&Records::One(&record, "text\n"), Format::Simple), "text\n");
        let fields = "\"Endpoint\" : \"a:1\"\n\"BehindMs\" : 1500\n\"Base\" : \"\"\n\
                      \"Bytes\" : 2000000\n\"MemberId\" : ab\n\n";
        assert_eq!(shown(&Records::List(&list), Format::Fields), fields);
        let table = shown(&Records::List(&list), Format::Table);
        assert!(table.contains("│ ENDPOINT │ LAG  │ LAST FULL BACKUP │"), "{table}");
        assert!(Records::List(&list).text(Format::Protobuf).is_err());
    }
}
