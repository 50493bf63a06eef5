//! Listings, which are complete or fail. Foreign objects whose names this crate could not have
//! written are left out. `requests/page.rs` checks the pages that a server sends.

use std::{
    collections::HashSet,
    fs, io,
    path::Path as File,
    time::{Duration, UNIX_EPOCH},
};

use futures_util::TryStreamExt as _;
use object_store::{
    ObjectMeta,
    path::{Path, PathPart},
};

use crate::{
    bucket::{Bucket, within},
    directory::{self, blocking},
    error::Error,
    place::Provider,
    progress::Progress,
};

/// How many times `timeout=` a server may take for one page. In a versioned bucket, it passes over
/// any number of deleted names before it responds.
const PAGE_TIMEOUTS: u32 = 10;
const REPEATED: &str = "the listing is incomplete, because the server repeats a name";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// Its name, without the URL's prefix.
    pub name: String,
    pub bytes: u64,
    /// When it was written, in milliseconds since 1970, by the provider's clock.
    pub modified_ms: u64,
}

impl Bucket {
    /// Returns all objects whose names begin with `prefix`, sorted by name. The request to the
    /// server covers everything up to the last slash of the prefix.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Object>, Error> {
        self.list_after(prefix, "").await
    }

    /// Like [`Bucket::list`], but only the names that sort after the complete name `after`. On S3
    /// and Google Cloud Storage, the earlier names cost no requests.
    pub async fn list_after(&self, prefix: &str, after: &str) -> Result<Vec<Object>, Error> {
        let attempt = self.attempt("list", prefix);
        let parent = prefix.rsplit_once('/').map_or("", |(parent, _)| parent);
        let root = self.path(&attempt, "")?;
        let path = self.path(&attempt, parent)?;
        let offset = match attempt.place.provider {
            Provider::S3 | Provider::Google if after > prefix => Some(self.path(&attempt, after)?),
            _ => None,
        };

        let listing = async {
            if self.is_directory() {
                let root = self.directory();
                let parent = parent.to_owned();
                let progress = Progress::current();
                return blocking(move || files(&root, parent, &progress)).await;
            }

            let listing = match &offset {
                Some(offset) => self.objects().list_with_offset(Some(&path), offset),
                None => self.objects().list(Some(&path)),
            };
            // A server that repeats pages with new tokens would never reach the end.
            let mut seen = HashSet::new();
            let object = |meta: ObjectMeta| {
                std::future::ready(match seen.insert(meta.location.clone()) {
                    true => Ok(object(&root, &meta)),
                    false => {
                        Err(object_store::Error::Generic { store: "list", source: REPEATED.into() })
                    }
                })
            };
            listing.try_filter_map(object).try_collect().await
        };
        let mut found: Vec<Object> = within(&attempt, self.page_limit(), listing).await?;

        // Providers list whole directories, and only some can start at an offset.
        found.retain(|object| object.name.starts_with(prefix) && *object.name > *after);
        found.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(found)
    }

    /// Returns the sorted names of the directories directly below one, such as `["2024", "2025"]`
    /// below `years`. It takes one request per thousand of them, regardless of their contents.
    pub async fn directories(&self, parent: &str) -> Result<Vec<String>, Error> {
        let attempt = self.attempt("list", parent);
        let path = self.path(&attempt, parent.trim_end_matches('/'))?;
        let listing = async {
            if self.is_directory() {
                let directory = self.directory().join(parent.trim_matches('/'));
                let progress = Progress::current();
                return blocking(move || subdirectories(&directory, &progress)).await;
            }
            let directories =
                self.objects().list_with_delimiter(Some(&path)).await?.common_prefixes;
            Ok(directories.iter().filter_map(Path::filename).map(str::to_owned).collect())
        };
        let mut names: Vec<String> = within(&attempt, self.page_limit(), listing).await?;
        names.sort_unstable();
        Ok(names)
    }

    fn page_limit(&self) -> Duration {
        self.limit(0) * if self.is_directory() { 1 } else { PAGE_TIMEOUTS }
    }
}

fn object(root: &Path, meta: &ObjectMeta) -> Option<Object> {
    let name: Path = meta.location.prefix_match(root)?.collect();
    let modified_ms = u64::try_from(meta.last_modified.timestamp_millis()).unwrap_or(0);
    Some(Object { name: name.into(), bytes: meta.size, modified_ms })
}

/// Lists the files below a directory. The library's own listing is not used, because it skips the
/// files that it cannot examine, and fails on foreign names.
fn files(root: &File, parent: String, progress: &Progress) -> io::Result<Vec<Object>> {
    let mut found = Vec::new();
    let mut directories = vec![parent.trim_matches('/').to_owned()];
    while let Some(parent) = directories.pop() {
        each_entry(&root.join(&parent), progress, |name, metadata| {
            let is_object = metadata.is_file() && !directory::is_temporary(&name);
            let name = if parent.is_empty() { name } else { [&parent, "/", &name].concat() };
            if metadata.is_dir() {
                directories.push(name);
            } else if is_object {
                let modified = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
                let modified_ms = u64::try_from(modified.as_millis()).unwrap_or(u64::MAX);
                found.push(Object { name, bytes: metadata.len(), modified_ms });
            }
            Ok(())
        })?;
    }
    Ok(found)
}

fn subdirectories(directory: &File, progress: &Progress) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    each_entry(directory, progress, |name, metadata| {
        found.extend(metadata.is_dir().then_some(name));
        Ok(())
    })?;
    Ok(found)
}

/// Lists one directory, following symbolic links. Entries that are deleted concurrently are
/// omitted.
fn each_entry(
    directory: &File,
    progress: &Progress,
    mut visit: impl FnMut(String, fs::Metadata) -> io::Result<()>,
) -> io::Result<()> {
    for entry in if_found(fs::read_dir(directory))?.into_iter().flatten() {
        progress.report();
        let entry = entry?;
        if let Ok(name) = entry.file_name().into_string()
            && PathPart::parse(&name).is_ok()
            && let Some(metadata) = if_found(fs::metadata(entry.path()))?
        {
            visit(name, metadata)?;
        }
    }
    Ok(())
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
