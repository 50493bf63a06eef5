//! The checksums of the rows that a compaction has kept, from which the next one derives its hash.
//!
//! A *span* is a few consecutive rows, and a *block* is a sequence of encoded spans. Both have the
//! checksum and the length of their rows, which suffice to continue a CRC with them. A span that
//! loses a row must be read again, so spans are as short as two bytes of memory for each row allow.
//! Blocks save going over the spans that have not changed.

use std::mem;

use api::ids::Revision;
use backend::crc;
use bytes::Buf;
use prost::encoding::{decode_varint, encode_varint};

/// A span with fewer rows is joined with the next, unless they would have more than twice as many.
const SPAN_ROWS: usize = 8;
const BLOCK_SPANS: usize = 64;

/// The checksum of consecutive rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Span {
    /// The revision of the last row.
    pub(super) last: Revision,
    pub(super) rows: u64,
    bytes: u64,
    crc: u32,
}

impl Span {
    pub(super) fn add_row(&mut self, revision: Revision, key: &[u8], value: &[u8]) {
        self.last = revision;
        self.rows += 1;
        self.bytes += (key.len() + value.len()) as u64;
        self.crc = crc::append_row(self.crc, key, value);
    }

    fn add(&mut self, next: Span) {
        self.last = self.last.max(next.last);
        self.rows += next.rows;
        self.bytes += next.bytes;
        self.crc = next.append_to(self.crc);
    }

    /// Continues a checksum with the rows.
    pub(super) fn append_to(self, crc: u32) -> u32 {
        crc::join(crc, self.crc, self.bytes)
    }
}

#[derive(Default)]
pub(super) struct Block {
    /// All its spans together.
    pub(super) whole: Span,
    spans: usize,
    /// Each span is its checksum and four varints: the increase of the main revision, the sub
    /// revision, the rows and the bytes.
    encoded: Vec<u8>,
}

impl Block {
    fn push(&mut self, span: Span) {
        let increase = span.last.main - self.whole.last.main;
        self.encoded.extend_from_slice(&span.crc.to_le_bytes());
        for number in [increase as u64, span.last.sub as u64, span.rows, span.bytes] {
            encode_varint(number, &mut self.encoded);
        }
        self.whole.add(span);
        self.spans += 1;
    }

    pub(super) fn spans(&self) -> impl Iterator<Item = Span> {
        let mut rest = &self.encoded[..];
        let mut main = 0;
        (0..self.spans).map(move |_| {
            let crc = rest.get_u32_le();
            let [increase, sub, rows, bytes] =
                [(); 4].map(|()| decode_varint(&mut rest).expect("a block has what was encoded"));
            main += increase as i64;
            Span { last: Revision { main, sub: sub as i64 }, rows, bytes, crc }
        })
    }
}

/// The checksums of the newest versions of all keys that exist at the main revision `at`.
pub(super) struct Spans {
    pub(super) at: i64,
    pub(super) rows: u64,
    pub(super) blocks: Vec<Block>,
}

impl Default for Spans {
    fn default() -> Spans {
        Spans { at: -1, rows: 0, blocks: Vec::new() }
    }
}

/// Builds [`Spans`] from rows, spans and blocks in revision order, and joins those that are small.
#[derive(Default)]
pub(super) struct Builder {
    blocks: Vec<Block>,
    /// All of `blocks` together. `block` and then `span` follow them, and can still grow.
    closed: Span,
    block: Block,
    span: Span,
    span_rows: u64,
    block_spans: usize,
}

impl Builder {
    /// A very small `batch_limit` makes spans and blocks small too, so that tests and the simulator
    /// get several from few rows.
    pub(super) fn new(batch_limit: usize) -> Builder {
        let span_rows = (batch_limit / 2).clamp(1, SPAN_ROWS) as u64;
        let block_spans = batch_limit.clamp(2, BLOCK_SPANS);
        Builder { span_rows, block_spans, ..Builder::default() }
    }

    pub(super) fn add_row(&mut self, revision: Revision, key: &[u8], value: &[u8]) {
        if self.span.rows >= self.span_rows {
            self.close_span();
        }
        self.span.add_row(revision, key, value);
    }

    pub(super) fn add_span(&mut self, span: Span) {
        if self.span.rows >= self.span_rows || self.span.rows + span.rows > 2 * self.span_rows {
            self.close_span();
        }
        self.span.add(span);
    }

    pub(super) fn add_block(&mut self, block: Block) {
        self.close_span();
        if self.block.spans + block.spans <= self.block_spans {
            block.spans().for_each(|span| self.add_span(span));
        } else {
            self.close_block();
            self.block = block;
        }
    }

    /// Returns everything that has been added.
    pub(super) fn whole(&self) -> Span {
        let mut whole = self.closed;
        whole.add(self.block.whole);
        whole.add(self.span);
        whole
    }

    pub(super) fn finish(mut self, at: i64) -> Spans {
        self.close_span();
        self.close_block();
        self.blocks.shrink_to_fit();
        Spans { at, rows: self.closed.rows, blocks: self.blocks }
    }

    fn close_span(&mut self) {
        if self.span.rows == 0 {
            return;
        }
        if self.block.spans >= self.block_spans {
            self.close_block();
        }
        self.block.push(mem::take(&mut self.span));
    }

    fn close_block(&mut self) {
        let mut block = mem::take(&mut self.block);
        if block.encoded.capacity() > block.encoded.len() {
            // This reallocates, because allocators keep a block in place unless it shrinks by half.
            block.encoded = block.encoded.clone();
        }
        if block.spans > 0 {
            self.closed.add(block.whole);
            self.blocks.push(block);
        }
    }
}
