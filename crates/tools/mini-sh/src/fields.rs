//! Field splitting: collects the words that one word of a script expands to.

/// The complete words, and the one that is being built.
pub(crate) struct Fields {
    split: bool,
    done: Vec<Vec<u8>>,
    open: Option<Vec<u8>>,
}

impl Fields {
    /// With `split`, whitespace in unquoted values separates words.
    pub(crate) fn new(split: bool) -> Fields {
        Fields { split, done: Vec::new(), open: None }
    }

    /// Appends a value. An empty one creates a word only if it is quoted.
    pub(crate) fn add(&mut self, value: &[u8], quoted: bool) {
        if quoted || !self.split {
            return self.open.get_or_insert_default().extend_from_slice(value);
        }
        for byte in value {
            match byte {
                b' ' | b'\t' | b'\n' => self.end(),
                _ => self.open.get_or_insert_default().push(*byte),
            }
        }
    }

    /// Ends the current word.
    pub(crate) fn end(&mut self) {
        self.done.extend(self.open.take());
    }

    pub(crate) fn finish(mut self) -> Vec<Vec<u8>> {
        self.end();
        self.done
    }
}
