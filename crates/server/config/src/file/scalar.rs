//! Resolves an unquoted YAML scalar to a number, a boolean, null or a string.
//!
//! The rules are those of etcd's YAML 1.1 parser: `yes` and `off` are booleans, `0144` is octal,
//! and a number may have underscores anywhere. Dates and times are strings.

use go_text::number;

use super::node::Value;

pub(super) fn resolve(word: &str) -> Value {
    match word {
        "" | "~" | "null" | "Null" | "NULL" => return Value::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => {
            return Value::Bool(true);
        }
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => {
            return Value::Bool(false);
        }
        _ => {}
    }
    let number = match word.as_bytes()[0] {
        b'.' => float(word),
        b'0'..=b'9' | b'+' | b'-' => {
            let digits = word.replace('_', "");
            let integer = number::int(&digits, 0).map(i128::from);
            let integer = integer.or_else(|_| number::uint(&digits, 0, u64::MAX).map(i128::from));
            integer.map(Value::Integer).ok().or_else(|| float(&digits))
        }
        _ => None,
    };
    number.unwrap_or(Value::Text)
}

/// Parses a finite float. `inf` and `nan` are not numbers in JSON.
fn float(word: &str) -> Option<Value> {
    let digits = |b: u8| b.is_ascii_digit() || matches!(b, b'.' | b'e' | b'E' | b'+' | b'-');
    let number = word.bytes().all(digits).then(|| word.parse::<f64>().ok())??;
    number.is_finite().then_some(Value::Float(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values were observed with etcd 3.7.1.
    #[test]
    fn scalars_resolve_as_in_etcd() {
        let integers = [
            ("0144", 100),
            ("1_44", 144),
            ("4_294_967_296", 4_294_967_296),
            ("1__0_", 10),
            ("0o17", 15),
            ("0b11", 3),
            ("0x1F", 31),
            ("+17", 17),
            ("-3", -3),
            ("18446744073709551615", i128::from(u64::MAX)),
        ];
        for (word, number) in integers {
            assert_eq!(resolve(word), Value::Integer(number), "{word}");
        }
        for (word, number) in [("1.e2", 100.0), ("08", 8.0), (".5", 0.5), ("1_0.5", 10.5)] {
            assert_eq!(resolve(word), Value::Float(number), "{word}");
        }
        for word in ["2001-01-01", "10:00", "1e400", "=", "10s", "yEs", "1.2.3", "-", ".", "+x"] {
            assert_eq!(resolve(word), Value::Text, "{word}");
        }
    }
}
