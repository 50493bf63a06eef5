//! Opens a bbolt file: selects the current meta page and validates it against the file's length.

use crate::bbolt::{
    Bucket, Error, META_BYTES, Meta, NO_FREELIST, Source, bucket::Root, error::corrupt,
    page::HEADER_BYTES,
};

/// The page size that is assumed if neither meta page is valid.
const PAGE_SIZE_USUAL: u64 = 4096;
/// The accepted page sizes. bbolt searches this range for its second meta page.
const PAGE_SIZES: std::ops::RangeInclusive<u32> = 1 << 10..=1 << 24;

/// The key in the root bucket that identifies a [placeholder](crate::home::Content). bbolt itself
/// stores only buckets there.
const PLACEHOLDER_KEY: &[u8] =
    b"This file is a placeholder without data: oxetcd keeps the data in member/snap/oxetcd";

/// A bbolt file that is open for reading. Only the meta record is kept in memory.
#[derive(Debug)]
pub struct Db<S> {
    pub(crate) source: S,
    pub meta: Meta,
}

impl<S: Source> Db<S> {
    /// Reads the meta pages, and rejects a truncated file and the placeholder.
    pub fn open(source: S) -> Result<Db<S>, Error> {
        let page_size = page_size(&source)?;
        if source.len() < 2 * page_size {
            return Err(Error::TooSmall(source.len()));
        }
        let meta = match (read_meta(&source, 0), read_meta(&source, page_size)) {
            (Ok(first), Ok(second)) if second.txid > first.txid => second,
            (Ok(first), _) => first,
            (Err(_), Ok(second)) => second,
            (Err(error), Err(_)) => return Err(error),
        };
        validate(&meta, source.len())?;
        let db = Db { source, meta };
        // A corrupt root page is reported by whatever reads it next.
        if matches!(db.root().get(PLACEHOLDER_KEY), Ok(Some(_))) {
            return Err(Error::Placeholder);
        }
        Ok(db)
    }

    /// Returns whether [`Writer`](crate::bbolt::Writer) created the file, and bbolt has not
    /// committed to it since.
    pub fn is_unmodified(&self) -> bool {
        // A new file that bbolt created reaches this transaction ID too, but its two roots differ.
        let older = read_meta(&self.source, self.meta.page_size.into());
        self.meta.txid == crate::bbolt::writer::TXID
            && older.is_ok_and(|it| it.root == self.meta.root)
    }

    /// Returns whether one meta page is invalid, so that the last commit may be missing.
    pub fn has_lost_meta(&self) -> bool {
        [0, self.meta.page_size.into()].into_iter().any(|at| read_meta(&self.source, at).is_err())
    }

    /// Returns the size of all pages, which is the size of a copy of the file.
    pub fn size(&self) -> u64 {
        self.meta.high_water * u64::from(self.meta.page_size)
    }

    pub fn root(&self) -> Bucket<'_> {
        let Db { source, meta } = self;
        Bucket { source, meta, root: Root::Page(meta.root), sequence: meta.sequence }
    }

    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket<'_>>, Error> {
        self.root().bucket(name)
    }
}

/// Reads the page size from the first meta page. If that is invalid, searches for the second.
fn page_size<S: Source>(source: &S) -> Result<u64, Error> {
    if source.len() < PAGE_SIZE_USUAL {
        return Err(Error::Invalid);
    }
    if let Ok(meta) = read_meta(source, 0) {
        return usable(&meta);
    }
    let second = (10..=24).map(|shift| 1_u64 << shift);
    for at in second.take_while(|at| at + 1024 < source.len()) {
        if let Ok(meta) = read_meta(source, at) {
            return usable(&meta);
        }
    }
    Ok(PAGE_SIZE_USUAL)
}

fn usable(meta: &Meta) -> Result<u64, Error> {
    let size = meta.page_size;
    if !PAGE_SIZES.contains(&size) || !size.is_power_of_two() {
        return Err(corrupt(0, "page size is not a power of two between 1 KiB and 16 MiB"));
    }
    Ok(u64::from(size))
}

fn read_meta<S: Source>(source: &S, page_at: u64) -> Result<Meta, Error> {
    let mut bytes = [0; META_BYTES];
    source.read_at(page_at + HEADER_BYTES as u64, &mut bytes)?;
    Meta::decode(&bytes)
}

fn validate(meta: &Meta, len: u64) -> Result<(), Error> {
    let page = meta.txid % 2;
    let page_size = usable(meta)?;
    let expected = meta.high_water.checked_mul(page_size);
    let expected = expected.ok_or_else(|| corrupt(page, "high-water mark is out of range"))?;
    if expected > len {
        return Err(Error::Truncated { expected, actual: len });
    }
    if meta.root < 2 || meta.root >= meta.high_water {
        return Err(corrupt(page, "root bucket is out of range"));
    }
    let freelist = meta.freelist;
    if freelist != NO_FREELIST && (freelist < 2 || freelist >= meta.high_water) {
        return Err(corrupt(page, "freelist is out of range"));
    }
    Ok(())
}
