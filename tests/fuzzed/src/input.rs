//! Turns the bytes of an input into choices, and into edits of a valid file.

use arbitrary::{Arbitrary, Unstructured};

/// The remaining bytes of an input. When they are used up, every choice is the first one.
pub(crate) struct Input<'a>(Unstructured<'a>);

impl<'a> Input<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Input<'a> {
        Input(Unstructured::new(bytes))
    }

    pub(crate) fn any<T: Arbitrary<'a>>(&mut self) -> Option<T> {
        self.0.arbitrary().ok()
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0.choose_index(bound).unwrap_or(0)
    }

    pub(crate) fn chance(&mut self, one_in: usize) -> bool {
        self.below(one_in) == one_in - 1
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Returns a small number, or less often one at the limit of an integer type.
    pub(crate) fn number(&mut self) -> u64 {
        if !self.chance(6) {
            return self.below(12) as u64;
        }
        let limit = u64::MAX >> self.pick(&[0, 0, 1, 16, 32, 33, 48, 56, 57]);
        limit.saturating_add(self.pick(&[0, 0, 1])) - self.pick(&[0, 0, 1])
    }

    /// Draws edits. Call this before generating the file, which may use up the input.
    pub(crate) fn edits(&mut self) -> Edits {
        let count = self.pick(&[1, 1, 2, 4]);
        let edit = |_| Edit { kind: self.below(10), at: self.below(1 << 16), with: self.number() };
        Edits((0..count).map(edit).collect())
    }
}

/// Changes to the bytes of a file. Most of them keep its length, so that its framing stays valid.
pub(crate) struct Edits(Vec<Edit>);

struct Edit {
    kind: usize,
    at: usize,
    with: u64,
}

impl Edits {
    pub(crate) fn apply(&self, bytes: &mut Vec<u8>) {
        for &Edit { kind, at, with } in &self.0 {
            let Some(at) = at.checked_rem(bytes.len()) else { return };
            let number = with.to_le_bytes();
            let end = bytes.len().min(at + 1 + with as usize % 32);
            match kind {
                0..=2 => bytes[at] ^= 1 << (with % 8),
                3 | 4 => bytes[at] = number[0],
                5 => bytes[at..].iter_mut().zip(&number[..4]).for_each(|(old, new)| *old = *new),
                6 => bytes[at..].iter_mut().zip(number).for_each(|(old, new)| *old = new),
                7 => drop(bytes.drain(at..end)),
                8 => *bytes = [&bytes[..end], &bytes[at..]].concat(),
                _ => bytes.truncate(at),
            }
        }
    }
}
