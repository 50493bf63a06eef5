//! Sealing and opening of what is too large for memory.

use std::io::{self, BufRead as _, BufReader, Read, Write};

use super::{
    Keys,
    age::VERSION,
    damaged,
    payload::{Decrypter, Encrypter},
};
use crate::error::{Error, Kind};

/// How far back compressed data may refer, as a power of two: 8 MiB, which every level up to 19 stays
/// below. This much memory a reader needs.
const WINDOW_LOG_MAX: u32 = 23;
/// Bytes that are read of the source at once.
const BUFFER: usize = 128 << 10;

/// Compresses and encrypts what is written to it. [`Sealer::finish`] writes the end; without it the
/// object counts as cut off.
pub struct Sealer<W: Write> {
    encoder: zstd::stream::write::Encoder<'static, Target<W>>,
}

enum Target<W: Write> {
    Plain(W),
    Encrypted(Box<Encrypter<W>>),
}

impl<W: Write> Write for Target<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        match self {
            Target::Plain(target) => target.write(data),
            Target::Encrypted(target) => target.write(data),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Target::Plain(target) => target.flush(),
            Target::Encrypted(target) => target.flush(),
        }
    }
}

impl<W: Write> Sealer<W> {
    /// Writes to `target`. The level is one of zstd's, 1 to 19.
    pub fn new(keys: &Keys, level: i32, target: W) -> io::Result<Sealer<W>> {
        let target = match keys.encrypt() {
            true => Target::Encrypted(Box::new(Encrypter::new(keys, target)?)),
            false => Target::Plain(target),
        };
        let mut encoder = zstd::stream::write::Encoder::new(target, level.clamp(1, 19))?;
        encoder.include_checksum(true)?;
        Ok(Sealer { encoder })
    }

    /// Where the result goes, for those who take it out while it grows.
    pub fn target(&mut self) -> &mut W {
        match self.encoder.get_mut() {
            Target::Plain(target) => target,
            Target::Encrypted(encrypter) => encrypter.target(),
        }
    }

    /// Writes what is left, and the end.
    pub fn finish(self) -> io::Result<W> {
        match self.encoder.finish()? {
            Target::Plain(target) => Ok(target),
            Target::Encrypted(encrypter) => encrypter.finish(),
        }
    }
}

impl<W: Write> Write for Sealer<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.encoder.write(data)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.encoder.flush()
    }
}

/// Decrypts and decompresses what it reads. An error in [`io::Error`] is one of this crate's, which
/// [`io::Error::downcast`] has back. Only the end of the data says that all of it was right.
pub struct Opener<R: Read> {
    decoder: zstd::stream::read::Decoder<'static, BufReader<Source<R>>>,
    /// What may still come.
    left: u64,
    limit: u64,
}

enum Source<R: Read> {
    Plain(BufReader<R>),
    Encrypted(Box<Decrypter<BufReader<R>>>),
}

impl<R: Read> Read for Source<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Source::Plain(source) => source.read(buffer),
            Source::Encrypted(source) => source.read(buffer),
        }
    }
}

impl<R: Read> Opener<R> {
    /// Reads `source`, and finds out whether it is encrypted. `limit` is how many bytes may come out.
    pub fn new(keys: &Keys, source: R, limit: u64) -> Result<Opener<R>, Error> {
        let mut source = BufReader::with_capacity(BUFFER, source);
        let begin = source.fill_buf().map_err(error)?;
        if begin.is_empty() {
            return Err(damaged("it is empty"));
        }
        let source = match begin.first() == VERSION.as_bytes().first() {
            true => Source::Encrypted(Box::new(Decrypter::new(keys, source).map_err(error)?)),
            false => Source::Plain(source),
        };
        let source = BufReader::with_capacity(BUFFER, source);
        let mut decoder = zstd::stream::read::Decoder::with_buffer(source).map_err(error)?;
        decoder.window_log_max(WINDOW_LOG_MAX).map_err(error)?;
        Ok(Opener { decoder, left: limit, limit })
    }
}

impl<R: Read> Read for Opener<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes =
            self.decoder.read(buffer).map_err(|failure| io::Error::other(error(failure)))?;
        match self.left.checked_sub(bytes as u64) {
            Some(left) => {
                self.left = left;
                Ok(bytes)
            }
            None => {
                let text = format!("the object exceeds the size limit of {} bytes", self.limit);
                Err(io::Error::other(Error::new(Kind::TooLarge, text)))
            }
        }
    }
}

/// The error of this crate in another one, or what zstd's means.
pub(super) fn error(error: io::Error) -> Error {
    let error = match error.downcast::<Error>() {
        Ok(error) => return error,
        Err(error) => error,
    };
    match error.kind() {
        io::ErrorKind::UnexpectedEof => damaged("it is truncated"),
        // What zstd finds has no number of the system.
        io::ErrorKind::Other if error.raw_os_error().is_none() => {
            damaged(&format!("it cannot be decompressed ({error})"))
        }
        _ => Error::new(Kind::Other, format!("cannot read the object: {error}")),
    }
}
