//! The checksum of a received bbolt file, in a file alongside it.
//!
//! A database from the leader stays on the disk until the backend has imported it, and bbolt has no
//! checksums for its contents. A bit that flipped meanwhile would get a new checksum in the backend
//! and pass as intact. The checksum file has the name of the database followed by `.crc32c`, and
//! contains eight hex digits. Databases that another program has written have none, and are not
//! checked.

use std::{
    ffi::OsString,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use vfs::{Fs, OpenMode, Replacement};

/// The suffix that turns the name of a database into that of its checksum file.
pub const SUM_SUFFIX: &str = ".crc32c";

/// The prefix of a checksum file that is being written. A starting member removes such files.
const TEMPORARY: &str = "tmp-";

const PART_BYTES: usize = 256 << 10;

/// The CRC-32C of all bytes of a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DbSum(u32);

impl DbSum {
    pub fn add(&mut self, bytes: &[u8]) {
        self.0 = crate::crc::append(self.0, bytes);
    }

    pub fn of(fs: &dyn Fs, db: &Path) -> io::Result<DbSum> {
        let file = fs.open(db, OpenMode::Read)?;
        let mut sum = DbSum::default();
        let mut offset = 0;
        let mut part = vec![0; PART_BYTES];
        loop {
            let read = file.read_at(&mut part, offset)?;
            if read == 0 {
                return Ok(sum);
            }
            sum.add(&part[..read]);
            offset += read as u64;
        }
    }

    /// Writes the checksum file atomically. Its name is durable once the directory is synced.
    pub fn save(self, fs: &dyn Fs, db: &Path) -> io::Result<()> {
        let path = sum_path(db);
        let mut name = OsString::from(TEMPORARY);
        name.push(path.file_name().unwrap_or_default());
        let text = format!("{:08x}\n", self.0);
        Replacement::write(fs, path.with_file_name(name), OpenMode::CreateNew, text.as_bytes())?
            .rename(&path)
    }

    /// Compares a database with its checksum file, if it has one. Fails with
    /// [`ErrorKind::InvalidData`] if they differ.
    pub fn verify(fs: &dyn Fs, db: &Path) -> io::Result<()> {
        let wanted = match fs.read(&sum_path(db)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            text => text?,
        };
        let wanted = String::from_utf8_lossy(&wanted);
        let sum = DbSum::of(fs, db)?;
        if u32::from_str_radix(wanted.trim_end(), 16) == Ok(sum.0) {
            return Ok(());
        }
        let text = format!(
            "the snapshot file is corrupt: its checksum was {} when it was received and is now \
             {:08x}",
            wanted.trim_end(),
            sum.0
        );
        Err(io::Error::new(ErrorKind::InvalidData, text))
    }

    /// Removes the checksum file of a database, and returns whether there was one.
    pub fn forget(fs: &dyn Fs, db: &Path) -> io::Result<bool> {
        match fs.remove(&sum_path(db)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            removed => removed.map(|()| true),
        }
    }
}

fn sum_path(db: &Path) -> PathBuf {
    let mut path = db.as_os_str().to_owned();
    path.push(SUM_SUFFIX);
    path.into()
}

#[cfg(test)]
mod tests {
    use vfs::mem::MemFs;

    use super::*;

    #[test]
    fn any_flipped_bit_or_truncation_fails_verification() {
        let fs = &MemFs::new();
        let db = Path::new("/0000000000000007.snap.db");
        let write = |path: &Path, bytes: &[u8]| {
            fs.open(path, OpenMode::Truncate).unwrap().write_at(bytes, 0).unwrap();
        };
        let content: Vec<u8> = (0..PART_BYTES + 7).map(|at| (at / 3) as u8).collect();
        write(db, &content);
        DbSum::verify(fs, db).expect("nothing to compare with");
        let mut sum = DbSum::default();
        content.chunks(1000).for_each(|chunk| sum.add(chunk));
        sum.save(fs, db).unwrap();
        DbSum::verify(fs, db).expect("as it arrived");
        for at in [0, 5000, PART_BYTES, PART_BYTES + 6] {
            let mut content = content.clone();
            content[at] ^= 1 << (at % 8);
            write(db, &content);
            let error = DbSum::verify(fs, db).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidData, "{error}");
        }
        write(db, &content[..PART_BYTES]);
        DbSum::verify(fs, db).unwrap_err();
        write(db, &content);
        write(&sum_path(db), b"x");
        DbSum::verify(fs, db).unwrap_err();
        assert!(DbSum::forget(fs, db).unwrap());
        DbSum::verify(fs, db).unwrap();
        assert!(!DbSum::forget(fs, db).unwrap());
        assert_eq!(fs.list(Path::new("/")).unwrap().len(), 1);
    }
}
