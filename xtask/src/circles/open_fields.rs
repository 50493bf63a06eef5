//! Open fields: a struct that many files import keeps its fields private, so that it can change.
//!
//! Structs that macros declare are not seen: messages, ids, and `config::Config`, which its own crate fills.

use std::collections::BTreeMap;

use super::modules::Modules;

/// Files of production code that may import a struct with open fields.
const IMPORTERS_MAX: usize = 10;

/// Plain values, whose fields are all there is to them, with the reason for each.
pub(super) const VALUES: &[(&str, &str)] = &[
    ("api::Changes", "a revision and its events"),
    ("api::Event", "a message of the protocol, with its key-value still encoded"),
    ("api::KeyValue", "a message of the protocol"),
    ("api::RawKeyValue", "a name for bytes"),
    ("api::Revision", "a pair of numbers"),
    ("auth::Identity", "the user and the auth revision in the header of an entry"),
    ("backup::Base", "the numbers in an object's name"),
    ("backup::Catalog", "the parsed names of a listing"),
    ("backup::History", "an id of two numbers"),
    ("backup::Moment", "a time to display"),
    ("backup::Segment", "the numbers in an object's name"),
    ("bench::Endpoint", "the parts of a parsed URL"),
    ("bench::Program", "named arguments of starting a server"),
    ("client::Endpoint", "public in the client library"),
    ("doctor::Finding", "a line of the report"),
    ("doctor::Visits", "the responses that the checks read"),
    ("logging::Notice", "a line of the log"),
    ("membership::Member", "a message of the protocol, with a typed id"),
    ("membership::Version", "three numbers"),
    ("mvcc::HashKv", "a result of three numbers"),
    ("mvcc::RangeQuery", "named arguments of a read"),
    ("repair::Log", "the positions of a WAL that has been read"),
    ("repair::Order", "a message from etcdutl to a member"),
    ("repair::Standing", "a message between members and tools"),
    ("backend::LmdbOptions", "named arguments of opening a store"),
    ("backend::Size", "a measurement of four numbers"),
    ("server::Settings", "the parsed flags of a member"),
    ("sim::Disk", "the file systems of a simulated member"),
    ("sim::Live", "the parts of a simulated member, which the world drives one by one"),
    ("tls::ClientOptions", "named arguments of a connector"),
    ("wal::Options", "named arguments of opening a WAL"),
    ("watch::StreamId", "an id"),
];

/// Reports structs with open fields and too many importers, and `values` that are no such struct.
pub(super) fn judge(crates: &[(String, Vec<Modules>)], values: &[(&str, &str)]) -> Vec<String> {
    let (mut importers, mut open) = (BTreeMap::<String, usize>::new(), Vec::new());
    for (own, roots) in crates {
        let own = own.replace('-', "_");
        open.extend(
            roots.iter().flat_map(Modules::open_structs).map(|name| format!("{own}::{name}")),
        );
        for (_, name) in roots.iter().flat_map(|root| root.taken(&own)) {
            *importers.entry(name).or_default() += 1;
        }
    }
    importers.retain(|name, count| *count > IMPORTERS_MAX && open.contains(name));
    let mut findings = Vec::new();
    for (name, _) in values {
        if importers.remove(*name).is_none() {
            findings.push(format!("{name} needs no row in xtask/src/circles/open_fields.rs"));
        }
    }
    for (name, count) in importers {
        findings.push(format!("{name}: {count} files import it; make its fields private"));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(item: &str, importers: usize, values: &[(&str, &str)]) -> Vec<String> {
        let of = |text: &str| vec![Modules::read("lib.rs", &|_| Some(text.to_owned())).unwrap()];
        let mut crates = vec![("low".to_owned(), of(item))];
        crates.extend((0..importers).map(|n| (format!("user{n}"), of("use low::{A, B};"))));
        judge(&crates, values)
    }

    #[test]
    fn the_eleventh_importer_of_open_fields_is_reported() {
        for open in ["pub struct A<T, U> { t: T, pub(crate) u: U }", "pub struct A(pub u8);"] {
            assert!(findings(open, 10, &[]).is_empty());
            assert_eq!(
                findings(open, 11, &[]),
                ["low::A: 11 files import it; make its fields private"]
            );
            assert!(findings(open, 11, &[("low::A", "a value")]).is_empty());
            assert_eq!(findings(open, 10, &[("low::A", "a value")]).len(), 1);
        }
        assert!(
            findings("pub struct A<T: 'static> { a: T } pub struct C(pub u8);", 11, &[]).is_empty()
        );
    }
}
