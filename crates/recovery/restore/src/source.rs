//! Parses the value of the server's `--restore-from`.

use std::path::PathBuf;

use api::ids::RaftIndex;
use backup::{names::Timeline, plan::Target};

use crate::time;

/// Where the data of a new cluster comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A state of the cluster's own continuous backup.
    Backup(Target, Option<Timeline>),
    /// A state of the backup at a URL, which is only read.
    Copy { url: String, target: Target, timeline: Option<Timeline> },
    /// A snapshot file.
    File(PathBuf),
    /// A snapshot with the given name under the URL of a bucket.
    Object { url: String, name: String },
}

impl Source {
    pub const FORMS: &str = "latest, a time such as 2026-01-31T14:02:11Z, revision:N or index:N, \
                             each with an optional @TIMELINE and then an optional @URL of a backup \
                             to copy, or the absolute path or the object URL of a snapshot";

    pub fn parse(text: &str) -> Option<Source> {
        if text.starts_with('/') {
            return Some(Source::File(text.into()));
        }
        if let Some((scheme, rest)) = text.split_once("://") {
            return Source::parse_url(scheme, rest);
        }

        let (point, timeline) = match text.split_once('@') {
            Some((point, timeline)) => (point, Some(Timeline::parse(timeline)?)),
            None => (text, None),
        };
        let target = match point.split_once(':') {
            None if point == "latest" => Target::Latest,
            Some(("revision", number)) => {
                Target::Revision(number.parse::<i64>().ok().filter(|n| *n > 0)?)
            }
            Some(("index", number)) => Target::Index(RaftIndex(number.parse().ok()?)),
            // A duration would change its meaning with each attempt, and a Unix time looks like a
            // revision.
            _ => Target::Time(time::date(&point.to_ascii_uppercase())?),
        };
        Some(Source::Backup(target, timeline))
    }

    /// Parses a value that has a URL, from the text before and after its `://`.
    fn parse_url(scheme: &str, rest: &str) -> Option<Source> {
        if let Some((point, scheme)) = scheme.rsplit_once('@') {
            let Source::Backup(target, timeline) = Source::parse(point)? else { return None };
            return Some(Source::Copy { url: format!("{scheme}://{rest}"), target, timeline });
        }

        let (path, query) = rest.split_at(rest.find('?').unwrap_or(rest.len()));
        let (prefix, name) = path.rsplit_once('/').filter(|(_, name)| !name.is_empty())?;
        let url = format!("{scheme}://{prefix}/{query}");
        Some(Source::Object { url, name: name.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_value_with_one_fixed_meaning_is_accepted() {
        let timeline = Timeline { start_ms: 5, cluster: api::ids::ClusterId(6) };
        let object = Source::Object { url: "s3://b/?endpoint=http://h/".into(), name: "a".into() };
        let copy = |target, timeline| Source::Copy { url: "s3://b/a@c".into(), target, timeline };
        for (text, expected) in [
            ("latest@s3://b/a@c", copy(Target::Latest, None)),
            (
                format!("revision:7@{timeline}@s3://b/a@c").as_str(),
                copy(Target::Revision(7), Some(timeline)),
            ),
            ("latest", Source::Backup(Target::Latest, None)),
            ("revision:7", Source::Backup(Target::Revision(7), None)),
            ("2026-01-01T00:00:00Z", Source::Backup(Target::Time(1_767_225_600_000), None)),
            (
                format!("index:7@{timeline}").as_str(),
                Source::Backup(Target::Index(RaftIndex(7)), Some(timeline)),
            ),
            ("/a@b.db", Source::File("/a@b.db".into())),
            ("s3://b/a?endpoint=http://h/", object),
        ] {
            assert_eq!(Source::parse(text), Some(expected));
        }
        for text in [
            "",
            "15m",
            "1767225600000",
            "revision:0",
            "latest@x",
            "a.db",
            "s3://b",
            "s3://b/",
            "@s3://b",
        ] {
            assert_eq!(Source::parse(text), None, "{text}");
        }
    }
}
