//! Output formats: what a command found, for people and for programs.

use go_flags::{
    exit::Failure,
    format::{Format, table},
};
use serde_json::Value;

/// One result: a value under each of three names.
pub(crate) struct Column {
    /// The heading of the table.
    pub(crate) heading: &'static str,
    /// The name in `fields`.
    pub(crate) field: &'static str,
    /// The name in JSON.
    pub(crate) json: &'static str,
    /// For people.
    pub(crate) text: String,
    /// For programs.
    pub(crate) value: Value,
}

impl Column {
    /// Creates a column whose text is the plain form of its value.
    pub(crate) fn new(
        [heading, field, json]: [&'static str; 3],
        value: impl ToString + Into<Value>,
    ) -> Column {
        Column { heading, field, json, text: value.to_string(), value: value.into() }
    }
}

/// The text of a result in a format, with its line ends.
pub(crate) fn render(format: Format, columns: &[Column]) -> Result<String, Failure> {
    Ok(match format {
        Format::Simple => {
            let texts: Vec<&str> = columns.iter().map(|column| &column.text[..]).collect();
            texts.join(", ") + "\n"
        }
        Format::Fields => columns
            .iter()
            .map(|column| match &column.value {
                Value::String(text) => format!("{:?} : {text}\n", column.field),
                value => format!("{:?} : {value}\n", column.field),
            })
            .collect(),
        Format::Json => {
            let pairs = columns.iter().map(|c| (c.json.to_owned(), c.value.clone()));
            // In the order of the columns, not of the names.
            let pairs: Vec<String> =
                pairs.map(|(name, value)| format!("{}:{value}", Value::String(name))).collect();
            format!("{{{}}}\n", pairs.join(","))
        }
        Format::Table => {
            let headings: Vec<_> = columns.iter().map(|c| c.heading.to_uppercase()).collect();
            let headings: Vec<_> = headings.iter().map(String::as_str).collect();
            table(&headings, &[columns.iter().map(|column| column.text.clone()).collect()])
        }
        Format::Protobuf => return Err(Format::unsupported("protobuf")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats() {
        let columns = [
            Column::new(["hash", "Hash", "hash"], 625898088),
            Column::new(["version", "Version", "version"], ""),
        ];
        let show = |name| render(Format::named(name).unwrap(), &columns).unwrap();
        assert_eq!(show("simple"), "625898088, \n");
        assert_eq!(show("fields"), "\"Hash\" : 625898088\n\"Version\" : \n");
        assert_eq!(show("json"), "{\"hash\":625898088,\"version\":\"\"}\n");
        let table = "\
┌───────────┬─────────┐
│   HASH    │ VERSION │
├───────────┼─────────┤
│ 625898088 │         │
└───────────┴─────────┘
";
        assert_eq!(show("table"), table);
        assert_eq!(render(Format::Protobuf, &columns).unwrap_err().code(), 4);
        assert_eq!(Format::named("xml").unwrap_err().code(), 4);
    }
}
