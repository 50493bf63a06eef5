//! Formats sizes as the tables of etcdctl show them, and parses sizes for all flags and commands.

/// Formats a size with decimal units: `999 B`, `1.2 kB`, `20 MB`.
pub fn bytes(size: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if size < 10 {
        return format!("{size} B");
    }
    let mut power = 0;
    let mut scale = 1_u64;
    while size / scale >= 1000 {
        scale *= 1000;
        power += 1;
    }
    let tenths = (size as f64 / scale as f64 * 10.0 + 0.5) as u32;
    match tenths < 100 {
        true => format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[power]),
        false => {
            format!("{} {}", (f64::from(tenths) / 10.0).round_ties_even() as u32, UNITS[power])
        }
    }
}

/// Parses a number of bytes with an optional unit: `4096`, `1.5GB`, `512MiB`, or `512Mi` as in
/// Kubernetes.
pub fn parse(text: &str) -> Result<u64, String> {
    parse_with_kilo(text, 1000)
}

/// Like [`parse`], but `8G` and `8GB` mean `8GiB`, as they do in etcd's manual.
pub fn parse_binary(text: &str) -> Result<u64, String> {
    parse_with_kilo(text, 1024)
}

fn parse_with_kilo(text: &str, kilo: u64) -> Result<u64, String> {
    let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let unit = unit.trim().to_ascii_lowercase();
    let prefix = ["bytes", "byte", "b"].iter().find_map(|word| unit.strip_suffix(word));
    let prefix = prefix.unwrap_or(&unit);
    let (letter, base) = match prefix.strip_suffix('i') {
        Some(letter) if !letter.is_empty() => (letter, 1024),
        _ => (prefix, kilo),
    };
    let power = ["", "k", "m", "g", "t"].iter().position(|known| *known == letter);
    let size =
        power.map(|power| base.pow(power as u32)).and_then(|scale| match number.parse::<u64>() {
            Ok(whole) => whole.checked_mul(scale),
            // In `1.5` the unit is missing, and in `10.000` the point may separate thousands.
            Err(_) if scale == 1 => None,
            Err(_) => {
                let size = number.parse::<f64>().ok()? * scale as f64;
                (size == 0.0 || (1.0..u64::MAX as f64).contains(&size)).then_some(size as u64)
            }
        });
    let expected = "expected bytes or a unit such as 512MiB or 2GB";
    size.ok_or_else(|| format!("{} is not a valid size: {expected}", crate::quote::quote(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_decimal_or_binary_units() {
        let valid =
            [("0", 0), ("7B", 7), ("2 kB", 2000), ("512MiB", 512 << 20), ("1.5Gi", 3 << 29)];
        for (text, size) in valid {
            assert_eq!(parse(text), Ok(size));
        }
        for text in ["", "MiB", "-1", "1iB", "1XB", "1.5", "10.000", "1e3", "1..2", "99999999999TB"]
        {
            assert!(parse(text).is_err() && parse_binary(text).is_err(), "{text}");
        }
        assert_eq!((parse("1G"), parse_binary("1G")), (Ok(1_000_000_000), Ok(1 << 30)));
        assert_eq!(parse("100 bytes"), Ok(100));
    }

    #[test]
    fn sizes_are_formatted_with_at_least_two_digits() {
        for (size, text) in [
            (0, "0 B"),
            (9, "9 B"),
            (10, "10 B"),
            (999, "999 B"),
            (1000, "1.0 kB"),
            (20_480, "20 kB"),
            (9_999, "10 kB"),
            (999_999, "1000 kB"),
            (2_147_483_648, "2.1 GB"),
            (u64::MAX, "18 EB"),
        ] {
            assert_eq!(bytes(size), text);
        }
    }
}
