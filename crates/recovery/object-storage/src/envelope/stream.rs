//! Streaming compression and encryption, for objects that are too large for memory.

use std::io::{self, BufRead, BufReader, Chain, Cursor, Read, Write};

use age::{
    DecryptError, Decryptor, Encryptor,
    stream::{StreamReader, StreamWriter},
};

use super::{Keys, corrupt};
use crate::error::{Error, Kind};

/// The largest zstd window, as a power of two. Every level up to 19 stays within these 8 MiB, which
/// a reader must allocate.
const WINDOW_LOG_MAX: u32 = 23;
const BUFFER: usize = 128 << 10;
/// Limits of an age header, which allow several hundred recipients. `age` has none of its own, and
/// parses the whole header again for each line.
const HEADER_MAX_BYTES: u64 = 64 << 10;
const HEADER_MAX_LINES: usize = 1500;

/// Compresses and encrypts what is written to it. Unless [`Sealer::finish`] is called, readers
/// report the object as truncated.
pub struct Sealer<W: Write> {
    encoder: zstd::stream::write::Encoder<'static, Target<W>>,
}

enum Target<W: Write> {
    Plain(W),
    Encrypted(Box<StreamWriter<W>>),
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
    /// Writes to `target` with a zstd level from 1 to 19.
    pub fn new(keys: &Keys, level: i32, target: W) -> io::Result<Sealer<W>> {
        let target = if keys.encrypt() {
            let recipients = keys.recipients.iter().map(|key| key as &dyn age::Recipient);
            let encryptor = Encryptor::with_recipients(recipients).map_err(io::Error::other)?;
            Target::Encrypted(Box::new(encryptor.wrap_output(target)?))
        } else {
            Target::Plain(target)
        };
        let mut encoder = zstd::stream::write::Encoder::new(target, level.clamp(1, 19))?;
        encoder.include_checksum(true)?;
        Ok(Sealer { encoder })
    }

    pub fn finish(self) -> io::Result<W> {
        match self.encoder.finish()? {
            Target::Plain(target) => Ok(target),
            Target::Encrypted(writer) => writer.finish(),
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

/// Decrypts and decompresses what it reads. Each [`io::Error`] wraps an [`Error`], which
/// [`io::Error::downcast`] returns. The data is known to be intact only when its end has been read.
pub struct Opener<R: Read> {
    decoder: zstd::stream::read::Decoder<'static, BufReader<Source<R>>>,
    /// The number of bytes that may still be returned.
    left: u64,
    limit: u64,
}

/// Decrypts a header that is in memory, followed by the rest of the source.
type Decrypted<R> = StreamReader<Chain<Cursor<Vec<u8>>, R>>;

enum Source<R: Read> {
    Plain(BufReader<R>),
    Encrypted(Box<Decrypted<BufReader<R>>>),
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
    /// Reads `source`, which may be encrypted or not. At most `limit` bytes are returned.
    pub fn new(keys: &Keys, source: R, limit: u64) -> Result<Opener<R>, Error> {
        let mut source = BufReader::with_capacity(BUFFER, source);
        let source = match source.fill_buf().map_err(error)?.first() {
            None => return Err(corrupt("it is empty")),
            // The first letter of `age-encryption.org`, with which no zstd frame starts.
            Some(b'a') => Source::Encrypted(Box::new(decrypt(keys, source)?)),
            Some(_) => Source::Plain(source),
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

fn decrypt<R: BufRead>(keys: &Keys, mut source: R) -> Result<Decrypted<R>, Error> {
    let header = read_header(&mut source)?;
    let lines = header.split(|byte| *byte == b'\n');
    let recipients = lines.filter(|line| line.starts_with(b"-> X25519 ")).count();
    let identities = keys.identities.iter().map(|key| key as &dyn age::Identity);
    let decryptor = Decryptor::new_buffered(Cursor::new(header).chain(source));
    decryptor.and_then(|decryptor| decryptor.decrypt(identities)).map_err(|failure| match failure {
        DecryptError::Io(failure) => error(failure),
        DecryptError::NoMatchingKeys => no_matching_key(keys, recipients),
        DecryptError::InvalidMac => corrupt("the age header failed authentication"),
        _ => corrupt("the age header is malformed"),
    })
}

/// Reads up to the end of the header's last line, within the limits.
fn read_header(source: &mut impl BufRead) -> Result<Vec<u8>, Error> {
    let mut source = source.take(HEADER_MAX_BYTES);
    let mut header = Vec::new();
    for _ in 0..HEADER_MAX_LINES {
        let start = header.len();
        source.read_until(b'\n', &mut header).map_err(error)?;
        match &header[start..] {
            [b'-', b'-', b'-', .., b'\n'] => return Ok(header),
            [.., b'\n'] => {}
            _ if source.limit() == 0 => break,
            _ => return Err(corrupt("it is truncated")),
        }
    }
    Err(corrupt("the age header is too long"))
}

fn no_matching_key(keys: &Keys, recipients: usize) -> Error {
    let rotation = "after a rotation, put the old and the new key in one file";
    let text = match keys.decrypt() {
        true if recipients == 1 => format!(
            "the object is encrypted for another public key; provide its secret key ({rotation})"
        ),
        true => format!(
            "the object is encrypted for {recipients} other public keys; provide the secret \
             key for one of them ({rotation})"
        ),
        false => "the object is encrypted; provide the file that contains its secret key \
             (AGE-SECRET-KEY-1...) with --encryption-key, or to a member with \
             --backup-encryption-key"
            .to_owned(),
    };
    Error::new(Kind::Keys, text)
}

/// Unwraps an error of this crate, or explains one from `age` or zstd.
pub(super) fn error(error: io::Error) -> Error {
    let error = match error.downcast::<Error>() {
        Ok(error) => return error,
        Err(error) => error,
    };
    match error.kind() {
        io::ErrorKind::UnexpectedEof => corrupt("it is truncated"),
        // A chunk failed authentication.
        io::ErrorKind::InvalidData => corrupt("it was modified or is truncated"),
        // The errors of zstd have no system error number.
        io::ErrorKind::Other if error.raw_os_error().is_none() => {
            corrupt(&format!("it cannot be decompressed ({error})"))
        }
        _ => Error::new(Kind::Other, format!("cannot read the object: {error}")),
    }
}
