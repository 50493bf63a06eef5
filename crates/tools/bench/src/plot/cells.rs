//! The cells of the performance page's tables.

use crate::compare::table::{Cell, Row};

/// Writes one figure of all servers, multiplied by `factor`, and their ratio.
pub(super) fn cell(row: Option<&Row>, factor: f64) -> String {
    let Some(row) = row else { return "-".to_owned() };
    let median = |cell: &Option<Cell>| cell.map_or("-".to_owned(), |c| number(c.median * factor));
    let medians: Vec<String> = row.cells.iter().map(median).collect();
    medians.join(" / ") + &row.ratio.map(|ratio| format!(" ({ratio:.2}x)")).unwrap_or_default()
}

/// A number with as many decimals as its size deserves, and commas.
pub(crate) fn number(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 => {
            let digits = format!("{value:.0}");
            let mut out = String::new();
            for (at, digit) in digits.chars().enumerate() {
                if at > 0 && (digits.len() - at) % 3 == 0 {
                    out.push(',');
                }
                out.push(digit);
            }
            out
        }
        size if size >= 1.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_commas() {
        assert_eq!(number(1_234_567.0), "1,234,567");
        assert_eq!(number(123.4), "123");
        assert_eq!(number(12.34), "12.3");
        assert_eq!(number(0.456), "0.46");
    }
}
