//! The output formats of `--write-out`, and the table renderer.

use crate::exit::Failure;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Human-readable lines. This is the default.
    Simple,
    /// `"Name" : value` lines.
    Fields,
    /// JSON on one line.
    Json,
    /// The encoded response.
    Protobuf,
    Table,
}

impl Format {
    pub fn named(name: &str) -> Result<Format, Failure> {
        Ok(match name {
            "simple" => Format::Simple,
            "fields" => Format::Fields,
            "json" => Format::Json,
            "protobuf" => Format::Protobuf,
            "table" => Format::Table,
            _ => return Err(Failure::bad_feature("unsupported output format")),
        })
    }

    /// Returns the error for a format that a command does not support.
    pub fn unsupported(name: &str) -> Failure {
        Failure::bad_feature(format!("{name} not supported as output format"))
    }
}

/// Renders a table with borders, centered headings and right-aligned cells.
pub fn table(headings: &[&str], rows: &[Vec<String>]) -> String {
    let width = |text: &str| text.chars().count();
    let mut widths: Vec<_> = headings.iter().map(|heading| width(heading)).collect();
    for row in rows {
        for (widest, cell) in widths.iter_mut().zip(row) {
            *widest = width(cell).max(*widest);
        }
    }
    let line = |left: &str, cross: &str, right: &str| {
        let spans: Vec<_> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
        format!("{left}{}{right}\n", spans.join(cross))
    };
    let mut out = line("┌", "┬", "┐");
    for (heading, width) in headings.iter().zip(&widths) {
        out.push_str(&format!("│ {heading:^width$} "));
    }
    out.push_str("│\n");
    if !rows.is_empty() {
        out.push_str(&line("├", "┼", "┤"));
    }
    for row in rows {
        for (cell, width) in row.iter().zip(&widths) {
            out.push_str(&format!("│ {cell:>width$} "));
        }
        out.push_str("│\n");
    }
    out.push_str(&line("└", "┴", "┘"));
    out
}
