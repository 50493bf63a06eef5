//! Answers of commands that etcd's etcdctl does not have: one table of names and values, which every format
//! shows in its way.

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

/// A value of a record. People see it with its unit; programs get plain numbers, and times as texts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    Text(String),
    Number(u64),
    /// The id of a member or a cluster.
    Id(u64),
    /// A number of bytes.
    Bytes(u64),
    /// Milliseconds that something takes.
    Took(u64),
    /// A time in unix milliseconds; 0 for never.
    Moment(u64),
}

/// Names and values, in the order in which they are shown. Names are those of the JSON format.
#[derive(Clone, Debug, Default)]
pub(crate) struct Record {
    /// What everybody wants to know: the columns of a table.
    pub(crate) columns: Vec<(&'static str, Value)>,
    /// What only programs are told.
    pub(crate) details: Vec<(&'static str, Value)>,
}

/// What is printed.
pub(crate) enum Records<'a> {
    /// A list.
    List(&'a [Record]),
    /// A list, and what the simple format says instead.
    Told(&'a [Record], &'a str),
    /// One record, and what the simple format says instead.
    One(&'a Record, &'a str),
}

impl Records<'_> {
    /// Prints to standard output.
    pub(crate) fn print(&self, format: Format) -> Outcome {
        let mut out = BufWriter::new(stdout().lock());
        out.write_all(self.text(format)?.as_bytes())?;
        Ok(out.flush()?)
    }

    /// What a format shows.
    pub(super) fn text(&self, format: Format) -> Result<String, go_flags::exit::Failure> {
        let list = match self {
            Records::List(list) | Records::Told(list, _) => *list,
            Records::One(record, _) => std::slice::from_ref(*record),
        };
        Ok(match (format, self) {
            (Format::Simple, Records::Told(_, text) | Records::One(_, text)) => (*text).to_owned(),
            (Format::Simple, Records::List(_)) => {
                list.iter().map(|record| record.cells().join(", ") + "\n").collect()
            }
            (Format::Table, _) => {
                let columns = list.first().map_or(&[][..], |record| &record.columns);
                let headings: Vec<_> = columns.iter().map(|(name, _)| heading(name)).collect();
                let headings: Vec<&str> = headings.iter().map(String::as_str).collect();
                table(&headings, &list.iter().map(Record::cells).collect::<Vec<_>>())
            }
            (Format::Json, Records::One(record, _)) => {
                let mut text = String::new();
                json::object(&mut text, |o| record.members(o));
                text + "\n"
            }
            (Format::Json, _) => {
                let mut text = String::new();
                json::array(&mut text, list, |out, record| {
                    json::object(out, |o| record.members(o));
                });
                text + "\n"
            }
            (Format::Fields, _) => list.iter().map(Record::fields).collect(),
            (Format::Protobuf, _) => return Err(Format::unsupported("protobuf")),
        })
    }
}

impl Record {
    fn cells(&self) -> Vec<String> {
        self.columns.iter().map(|(_, value)| value.for_people()).collect()
    }

    fn members(&self, o: &mut Object<'_>) {
        for (name, value) in self.columns.iter().chain(&self.details) {
            match value {
                Value::Text(text) => o.text_always(name, text),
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
                Value::Text(text) => quote(text),
                Value::Moment(_) => quote(value.for_people()),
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
    fn for_people(&self) -> String {
        match self {
            Value::Text(text) => text.clone(),
            Value::Number(number) => number.to_string(),
            Value::Id(id) => format!("{id:x}"),
            Value::Bytes(bytes) => size::bytes(*bytes),
            Value::Took(ms) => duration::format(Duration::from_millis(*ms)),
            Value::Moment(0) => String::new(),
            Value::Moment(ms) => Moment(*ms).to_string(),
        }
    }
}

/// `behind_ms` as `BEHIND`.
fn heading(name: &str) -> String {
    name.strip_suffix("_ms").unwrap_or(name).replace('_', " ").to_uppercase()
}

/// `behind_ms` as `BehindMs`.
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
    fn every_format_shows_it_in_its_way() {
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
        assert_eq!(shown(&Records::One(&record, "told\n"), Format::Json), format!("{json}\n"));
        assert_eq!(shown(&Records::One(&record, "told\n"), Format::Simple), "told\n");
        let fields = "\"Endpoint\" : \"a:1\"\n\"BehindMs\" : 1500\n\"Base\" : \"\"\n\
                      \"Bytes\" : 2000000\n\"MemberId\" : ab\n\n";
        assert_eq!(shown(&Records::List(&list), Format::Fields), fields);
        let table = shown(&Records::List(&list), Format::Table);
        assert!(table.contains("│ ENDPOINT │ BEHIND │ BASE │"), "{table}");
        assert!(Records::List(&list).text(Format::Protobuf).is_err());
    }
}
