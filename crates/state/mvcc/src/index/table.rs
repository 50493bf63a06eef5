//! A table of numbers in which each column is only as many bytes wide as its largest number needs.
//!
//! A number is read with one load and updated in place. Storing one that does not fit widens its
//! column.

use std::ops::Range;

use bytes::Buf;

pub(super) const COLUMNS: usize = 8;
/// The bytes after the last row, which allow an eight-byte load at every number.
const PADDING: usize = 8;

const GROWTH_BYTES_MIN: usize = 256;

pub(super) type Row = [u64; COLUMNS];

/// The largest number of each width. There are sixteen, so that a lookup needs no bounds check.
static MASKS: [u64; 16] = {
    let mut masks = [u64::MAX; 16];
    let mut width = 0;
    while width < 8 {
        masks[width] = (1 << (8 * width)) - 1;
        width += 1;
    }
    masks
};

#[derive(Clone, Debug)]
pub(super) struct Table {
    bytes: Vec<u8>,
    widths: [u8; COLUMNS],
    offsets: [u8; COLUMNS],
    /// The size of a row, which is never 0.
    stride: usize,
}

impl Table {
    pub(super) fn new(widths: [u8; COLUMNS], rows: usize) -> Table {
        let mut offsets = [0; COLUMNS];
        let mut stride = 0;
        for (offset, width) in offsets.iter_mut().zip(widths) {
            *offset = stride as u8;
            stride += usize::from(width);
        }
        let mut bytes = Vec::with_capacity(rows * stride + PADDING);
        bytes.resize(PADDING, 0);
        Table { bytes, widths, offsets, stride }
    }

    #[inline]
    pub(super) fn get(&self, at: usize, column: usize) -> u64 {
        let from = at * self.stride + usize::from(self.offsets[column]);
        let bytes = self.bytes[from..from + 8].try_into().expect("a slice of 8 bytes");
        u64::from_le_bytes(bytes) & self.largest(column)
    }

    /// Returns the largest number that fits in a column, which is 0 for a column of width 0.
    #[inline]
    pub(super) fn largest(&self, column: usize) -> u64 {
        MASKS[usize::from(self.widths[column] & 15)]
    }

    pub(super) fn widths(&self) -> [u8; COLUMNS] {
        self.widths
    }

    pub(super) fn len(&self) -> usize {
        (self.bytes.len() - PADDING) / self.stride
    }

    pub(super) fn row(&self, at: usize) -> Row {
        std::array::from_fn(|column| self.get(at, column))
    }

    pub(super) fn set(&mut self, at: usize, row: &Row) {
        if (0..COLUMNS).any(|column| row[column] > self.largest(column)) {
            self.widen(row);
        }
        // Each eight-byte store zeroes the following columns, and the last ones reach into the next
        // row.
        let bytes = &mut self.bytes[at * self.stride..][..self.stride + PADDING];
        let next: [u8; PADDING] = *bytes.last_chunk().expect("padding follows the last row");
        for (number, offset) in row.iter().zip(self.offsets) {
            bytes[usize::from(offset)..][..8].copy_from_slice(&number.to_le_bytes());
        }
        bytes[self.stride..].copy_from_slice(&next);
    }

    pub(super) fn insert(&mut self, at: usize, row: &Row) {
        let from = at * self.stride;
        let end = self.bytes.len() - PADDING;
        reserve_gradually(&mut self.bytes, self.stride);
        self.bytes.resize(end + self.stride + PADDING, 0);
        self.bytes.copy_within(from..end, from + self.stride);
        self.set(at, row);
    }

    #[inline]
    pub(super) fn set_one(&mut self, at: usize, column: usize, number: u64) {
        if number > self.largest(column) {
            let mut row = [0; COLUMNS];
            row[column] = number;
            self.widen(&row);
        }
        let from = at * self.stride + usize::from(self.offsets[column]);
        let others = !self.largest(column);
        let bytes = self.bytes[from..].first_chunk_mut().expect("padding follows the last row");
        *bytes = (u64::from_le_bytes(*bytes) & others | number).to_le_bytes();
    }

    pub(super) fn extend(&mut self, from: &Table, rows: Range<usize>) {
        if self.widths != from.widths {
            return rows.for_each(|at| self.insert(self.len(), &from.row(at)));
        }
        self.bytes.truncate(self.bytes.len() - PADDING);
        self.bytes.extend_from_slice(
            &from.bytes[rows.start * self.stride..rows.end * self.stride + PADDING],
        );
    }

    /// Removes rows, given in ascending order.
    pub(super) fn remove(&mut self, rows: &[usize]) {
        remove_runs(&mut self.bytes, rows, self.stride);
    }

    #[cold]
    fn widen(&mut self, row: &Row) {
        let needed = |column: usize| (64 - row[column].leading_zeros()).div_ceil(8) as u8;
        let widths = std::array::from_fn(|column| self.widths[column].max(needed(column)));
        let mut wider = Table::new(widths, (self.bytes.capacity() - PADDING) / self.stride);
        for at in 0..self.len() {
            wider.insert(at, &self.row(at));
        }
        *self = wider;
    }

    /// Encodes the widths, followed by the raw rows.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.widths);
        out.extend_from_slice(&self.bytes[..self.bytes.len() - PADDING]);
    }

    /// Decodes a table of `rows` rows from the start of `input`, with capacity for `spare` more.
    pub(super) fn decode(input: &mut impl Buf, rows: usize, spare: usize) -> Option<Table> {
        let mut widths = [0; COLUMNS];
        input.try_copy_to_slice(&mut widths).ok()?;
        if !matches!(widths.iter().max(), Some(1..=8)) {
            return None;
        }
        let mut table = Table::new(widths, rows + spare);
        table.bytes.resize(rows * table.stride + PADDING, 0);
        input.try_copy_to_slice(&mut table.bytes[..rows * table.stride]).ok()?;
        Some(table)
    }
}

/// Reserves capacity for `more` items. It grows by a quarter, because doubling would waste too much
/// memory.
pub(super) fn reserve_gradually<T>(items: &mut Vec<T>, more: usize) {
    if items.capacity() - items.len() < more {
        items.reserve_exact(more + (items.len() / 4).max(GROWTH_BYTES_MIN / size_of::<T>()));
    }
}

/// Removes groups of `width` items. `runs` has their positions in ascending order.
pub(super) fn remove_runs<T: Copy>(items: &mut Vec<T>, runs: &[usize], width: usize) {
    for (removed, run) in runs.iter().enumerate() {
        let end = runs.get(removed + 1).map_or(items.len(), |next| next * width);
        items.copy_within((run + 1) * width..end, (run - removed) * width);
    }
    items.truncate(items.len() - runs.len() * width);
    if items.len() < items.capacity() / 3 * 2 {
        // This reallocates, because allocators keep a block in place unless it shrinks by half.
        *items = items.clone();
    }
}
