//! Prints the result of `hashkv` and `snapshot status` in each output format.

use go_flags::{
    exit::Failure,
    format::{Format, table},
};
use serde_json::Value;

/// One value of a result, with its name in each format.
pub(crate) struct Column {
    pub(crate) heading: &'static str,
    pub(crate) field: &'static str,
    pub(crate) json: &'static str,
    /// The value in the simple and table formats.
    pub(crate) text: String,
    /// The value in the fields and JSON formats.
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

/// Formats a result, with a final newline.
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
        Format::Json => json(columns),
        Format::Table => {
            let headings: Vec<_> = columns.iter().map(|c| c.heading.to_uppercase()).collect();
            let headings: Vec<_> = headings.iter().map(String::as_str).collect();
            table(&headings, &[columns.iter().map(|column| column.text.clone()).collect()])
        }
        Format::Protobuf => return Err(Format::unsupported("protobuf")),
    })
}

/// Builds the object by hand, to keep the order of the columns.
fn json(columns: &[Column]) -> String {
    let pairs = columns.iter().map(|it| format!("{}:{}", Value::from(it.json), it.value));
    format!("{{{}}}\n", Vec::from_iter(pairs).join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_printed_in_every_format() {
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
        assert_eq!(render(Format::Protobuf, &columns).unwrap_err().code, 4);
        assert_eq!(Format::named("xml").unwrap_err().code, 4);
    }
}
