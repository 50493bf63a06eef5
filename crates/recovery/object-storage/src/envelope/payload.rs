//! The payload of the `age` format: pieces of 64 KiB, each encrypted with a number that says which it is,
//! and whether it is the last. So nothing can be altered, moved, left out or cut off.

use std::io::{self, BufRead, Read, Write};

use aws_lc_rs::aead::{Aad, LessSafeKey, Nonce};

use super::{
    Keys,
    age::{FileKey, cipher, derive, random, read_header, write_header},
    damaged,
};

/// Bytes of a piece.
const PIECE: usize = 64 << 10;
/// Bytes that a piece has more when it is encrypted.
const TAG: usize = 16;
const NONCE: usize = 16;

struct Pieces {
    cipher: LessSafeKey,
    count: u64,
}

impl Pieces {
    fn new(key: &FileKey, nonce: &[u8; NONCE]) -> Pieces {
        Pieces { cipher: cipher(&derive(key, nonce, b"payload")), count: 0 }
    }

    fn number(&self, is_last: bool) -> Nonce {
        let mut nonce = [0; 12];
        nonce[3..11].copy_from_slice(&self.count.to_be_bytes());
        nonce[11] = u8::from(is_last);
        Nonce::assume_unique_for_key(nonce)
    }
}

/// Encrypts what is written to it.
pub(super) struct Encrypter<W> {
    target: W,
    pieces: Pieces,
    piece: Vec<u8>,
}

impl<W: Write> Encrypter<W> {
    pub(super) fn new(keys: &Keys, mut target: W) -> io::Result<Encrypter<W>> {
        let (key, header) = write_header(keys);
        let nonce = random();
        target.write_all(header.as_bytes())?;
        target.write_all(&nonce)?;
        let piece = Vec::with_capacity(PIECE + TAG);
        Ok(Encrypter { target, pieces: Pieces::new(&key, &nonce), piece })
    }

    fn send(&mut self, is_last: bool) -> io::Result<()> {
        let number = self.pieces.number(is_last);
        self.pieces
            .cipher
            .seal_in_place_append_tag(number, Aad::empty(), &mut self.piece)
            .expect("64 KiB can be encrypted");
        self.pieces.count += 1;
        self.target.write_all(&self.piece)?;
        self.piece.clear();
        Ok(())
    }

    pub(super) fn finish(mut self) -> io::Result<W> {
        self.send(true)?;
        Ok(self.target)
    }

    pub(super) fn target(&mut self) -> &mut W {
        &mut self.target
    }
}

impl<W: Write> Write for Encrypter<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.piece.len() == PIECE && !data.is_empty() {
            self.send(false)?;
        }
        let taken = data.len().min(PIECE - self.piece.len());
        self.piece.extend_from_slice(&data[..taken]);
        Ok(taken)
    }

    /// A piece is sent when it is full.
    fn flush(&mut self) -> io::Result<()> {
        self.target.flush()
    }
}

/// Decrypts what it reads.
pub(super) struct Decrypter<R> {
    source: R,
    pieces: Pieces,
    /// The decrypted piece, and what is taken of it.
    piece: Vec<u8>,
    taken: usize,
    is_last: bool,
}

impl<R: BufRead> Decrypter<R> {
    pub(super) fn new(keys: &Keys, mut source: R) -> io::Result<Decrypter<R>> {
        let key = read_header(keys, &mut source)?;
        let mut nonce = [0; NONCE];
        source.read_exact(&mut nonce).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => io::Error::other(damaged("it is truncated")),
            _ => error,
        })?;
        let pieces = Pieces::new(&key, &nonce);
        Ok(Decrypter { source, pieces, piece: Vec::new(), taken: 0, is_last: false })
    }

    fn next(&mut self) -> io::Result<()> {
        self.piece.clear();
        self.taken = 0;
        (&mut self.source).take((PIECE + TAG) as u64).read_to_end(&mut self.piece)?;
        self.is_last = self.piece.len() < PIECE + TAG || self.source.fill_buf()?.is_empty();
        let before = self.is_last.then(|| self.piece.clone());
        let number = self.pieces.number(self.is_last);
        match self.pieces.cipher.open_in_place(number, Aad::empty(), &mut self.piece) {
            Ok(opened) => {
                let bytes = opened.len();
                self.piece.truncate(bytes);
            }
            Err(_) => {
                // Whole pieces may be missing at the end.
                let number = self.pieces.number(false);
                let is_cut = before.is_some_and(|mut piece| {
                    piece.len() < TAG
                        || self
                            .pieces
                            .cipher
                            .open_in_place(number, Aad::empty(), &mut piece)
                            .is_ok()
                });
                let why =
                    if is_cut { "it is truncated" } else { "it was modified or is truncated" };
                self.piece.clear();
                return Err(io::Error::other(damaged(why)));
            }
        }
        self.pieces.count += 1;
        if self.piece.is_empty() && self.pieces.count > 1 {
            return Err(io::Error::other(damaged("it ends with an empty chunk")));
        }
        Ok(())
    }
}

impl<R: BufRead> Read for Decrypter<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.taken == self.piece.len() {
            if self.is_last {
                return Ok(0);
            }
            self.next()?;
        }
        let taken = buffer.len().min(self.piece.len() - self.taken);
        buffer[..taken].copy_from_slice(&self.piece[self.taken..self.taken + taken]);
        self.taken += taken;
        Ok(taken)
    }
}
