//! The flag that a misspelt name was meant to be.

use crate::flags;

/// Names that older versions had, and the flags that took their place.
const RENAMED: [(&str, &str); 6] = [
    ("ca-file", "trusted-ca-file"),
    ("peer-ca-file", "peer-trusted-ca-file"),
    ("debug", "log-level"),
    ("log-package-levels", "log-level"),
    ("discovery", "discovery-endpoints"),
    ("experimental-enable-v2v3", "enable-v2"),
];

/// The name that took the place of an older one.
pub(crate) fn renamed(name: &str) -> Option<&'static str> {
    RENAMED.iter().find(|(older, _)| *older == name).map(|(_, modern)| *modern)
}

/// The flag whose name is closest, if one is close.
pub(crate) fn flag(name: &str) -> Option<&'static str> {
    renamed(name).or_else(|| {
        let flags = flags::all().filter(|flag| flag.group != flags::Group::Older);
        closest(name, flags.map(|flag| flag.name))
    })
}

/// The name that differs least: by its case and its separators not at all, otherwise by a letter in
/// four at most.
pub(crate) fn closest<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let letters = |name: &str| name.replace(['-', '_', '.', ' '], "").to_lowercase();
    let word = letters(word);
    let distances = names.map(|name| (strsim::osa_distance(&word, &letters(name)), name));
    let (distance, name) = distances.min()?;
    (distance * 4 <= word.chars().count().min(12)).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_name_finds_its_flag() {
        let cases = [
            ("data_dir", Some("data-dir")),
            ("dataDir", Some("data-dir")),
            ("hearbeat-interval", Some("heartbeat-interval")),
            ("election-timout", Some("election-timeout")),
            ("listen-client-url", Some("listen-client-urls")),
            ("initial-advertise-peer-url", Some("initial-advertise-peer-urls")),
            ("advertised-client-urls", Some("advertise-client-urls")),
            ("Name", Some("name")),
            ("ca-file", Some("trusted-ca-file")),
            ("port", None),
            ("service-host", None),
            ("proxy", None),
            ("", None),
        ];
        for (word, name) in cases {
            assert_eq!(flag(word), name, "{word}");
        }
    }
}
