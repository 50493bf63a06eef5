//! The variables of a shell. Names and values are bytes.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    os::unix::ffi::{OsStrExt, OsStringExt},
};

pub(crate) fn os(bytes: &[u8]) -> &OsStr {
    OsStr::from_bytes(bytes)
}

/// Converts bytes to text for a message.
pub(crate) fn shown(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}

/// The shell's variables. Child processes receive only the exported ones.
#[derive(Clone, Debug)]
pub(crate) struct Variables {
    values: BTreeMap<Vec<u8>, Vec<u8>>,
    exported: BTreeSet<Vec<u8>>,
}

impl Variables {
    /// Imports the environment of this process.
    pub(crate) fn of_process() -> Variables {
        let values: BTreeMap<_, _> =
            std::env::vars_os().map(|(name, value)| (name.into_vec(), value.into_vec())).collect();
        Variables { exported: values.keys().cloned().collect(), values }
    }

    pub(crate) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.values.get(name).map(Vec::as_slice)
    }

    pub(crate) fn set(&mut self, name: &[u8], value: &[u8]) {
        self.values.insert(name.to_vec(), value.to_vec());
    }

    pub(crate) fn export(&mut self, name: &[u8]) {
        self.exported.insert(name.to_vec());
    }

    pub(crate) fn unset(&mut self, name: &[u8]) {
        self.values.remove(name);
        self.exported.remove(name);
    }

    /// Returns the exported variables.
    pub(crate) fn environment(&self) -> impl Iterator<Item = (&OsStr, &OsStr)> {
        self.exported.iter().filter_map(|name| Some((os(name), os(self.get(name)?))))
    }
}
