//! Decides which calls are audited.

use std::collections::HashMap;

use api::{
    method::Method,
    prefix,
    range::{KeyRange, prefix_end},
};
use config::{AuditConfig, AuditFilters};
use go_text::quote::quote;

use crate::calls::{CallKind, KeyOp, KeyUse};

/// Whether a method is audited as a read or a write, and when `--audit-log-on-failure=reject`
/// rejects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// It changes nothing and copies no snapshot.
    Read,
    Write,
    /// A write that is rejected only at its proposal, when all filters can be applied.
    Proposal,
    /// A read that is never rejected, because an operator needs it to find out what is wrong.
    Diagnosis,
    /// A write that is never rejected, for the same reason.
    Login,
}

/// The calls that are not gRPC methods.
const OTHERS: &[(CallKind, Class)] = &[
    (CallKind::V2Get, Class::Read),
    (CallKind::V2Put, Class::Write),
    (CallKind::V2Post, Class::Write),
    (CallKind::V2Delete, Class::Write),
    (CallKind::Unknown, Class::Read),
];

/// Returns the last segment of a method's path, such as `Put`.
fn name_of(kind: CallKind) -> &'static str {
    let path = kind.path();
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

/// The filters of the flags.
#[derive(Debug, Default)]
pub(super) struct Filter {
    classes: HashMap<CallKind, Class>,
    writes: bool,
    reads: bool,
    methods: Vec<String>,
    lists: AuditFilters,
}

impl Filter {
    /// Reads the flags. The error names a method that does not exist.
    pub(super) fn new(config: &AuditConfig, rpcs: &[(Method, Class)]) -> Result<Filter, String> {
        let mut methods = config.methods.clone();
        methods.retain(|word| !word.is_empty());
        let has = |class| methods.iter().any(|word| word == class || word == "all");
        let writes = has("writes");
        let reads = has("reads");
        if methods.is_empty() {
            return Err("--audit-log-methods is empty, so nothing would be audited".to_owned());
        }
        methods.retain(|word| !["writes", "reads", "all"].contains(&word.as_str()));
        let rpcs = rpcs.iter().map(|&(method, class)| (CallKind::Grpc(method), class));
        let classes: HashMap<_, _> = rpcs.chain(OTHERS.iter().copied()).collect();
        let exists = |name: &str| classes.keys().any(|kind| name_of(*kind) == name);
        if let Some(name) = methods.iter().find(|name| !exists(name)) {
            return Err(format!(
                "invalid --audit-log-methods {}: expected writes, reads, all, or the name of a \
                 method, such as Put",
                quote(name)
            ));
        }
        Ok(Filter { classes, writes, reads, methods, lists: config.filters()? })
    }

    pub(super) fn class(&self, kind: CallKind) -> Class {
        self.classes.get(&kind).copied().unwrap_or(Class::Write)
    }

    /// Returns whether a method is audited. `is_read` marks a call that is known to change nothing.
    pub(super) fn has_method(&self, kind: CallKind, is_read: bool) -> bool {
        let is_read = is_read || matches!(self.class(kind), Class::Read | Class::Diagnosis);
        let by_class = if is_read { self.reads } else { self.writes };
        by_class || self.methods.iter().any(|method| method == name_of(kind))
    }

    /// Returns whether a client is audited. `origin` is the certificate or address of its
    /// connection.
    ///
    /// An origin selects every user of its connections, but excludes only the user that it names,
    /// so that nobody escapes the log by logging in through an excluded proxy.
    pub(super) fn has_client(&self, client: &str, origin: &str) -> bool {
        let common_name = origin.strip_prefix("cert:");
        let is_own_user = common_name.is_some() && common_name == client.strip_prefix("user:");
        let is_in = |names: &[String], by_origin: bool| {
            names.iter().any(|name| name == client || by_origin && name == origin)
        };
        let AuditFilters { clients, exclude_clients, .. } = &self.lists;
        (clients.is_empty() || is_in(clients, true)) && !is_in(exclude_clients, is_own_user)
    }

    /// Returns whether a call that uses these keys is audited. One that uses no keys always is.
    pub(super) fn has_keys(&self, keys: &[KeyUse]) -> bool {
        let AuditFilters { prefixes, exclude_prefixes, .. } = &self.lists;
        let is_audited = |used: &KeyUse| {
            let range = KeyRange::new(used.key.clone(), used.range_end.clone());
            used.op == KeyOp::Permission
                || (prefixes.is_empty()
                    || prefixes.iter().any(|it| Self::overlaps(used, &range, it)))
                    && !exclude_prefixes.iter().any(|it| Self::is_within(used, &range, it))
        };

        let is_unfiltered = prefixes.is_empty() && exclude_prefixes.is_empty();
        is_unfiltered || keys.is_empty() || keys.iter().any(is_audited)
    }

    fn overlaps(used: &KeyUse, range: &KeyRange, pattern: &str) -> bool {
        match range {
            KeyRange::Single(_) => prefix::matched(pattern.as_bytes(), &used.key).is_some(),
            // Any range that reaches below the part before a wildcard may contain a match.
            _ => {
                let fixed = pattern.split('*').next().unwrap_or_default().as_bytes();
                used.key.starts_with(fixed) || range.contains(fixed)
            }
        }
    }

    fn is_within(used: &KeyUse, range: &KeyRange, pattern: &str) -> bool {
        prefix::matched(pattern.as_bytes(), &used.key).is_some_and(|prefix| match range {
            KeyRange::Single(_) => true,
            KeyRange::Span(_, end) => *end <= prefix_end(prefix),
            KeyRange::From(_) => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::audit::subjects::key_use;

    fn words(text: &str) -> Vec<String> {
        text.split(',').map(str::to_owned).collect()
    }

    #[test]
    fn methods_are_selected_by_class_and_name() {
        let rpcs = [
            (Method::Put, Class::Proposal),
            (Method::Range, Class::Read),
            (Method::LeaseKeepAlive, Class::Read),
            (Method::Top, Class::Diagnosis),
        ];
        let of =
            |text| Filter::new(&AuditConfig { methods: words(text), ..Default::default() }, &rpcs);
        let filter = of("writes,Range").unwrap();
        for (kind, is_read, audited) in [
            (CallKind::Grpc(Method::Put), false, true),
            (CallKind::Grpc(Method::Txn), true, false),
            (CallKind::Grpc(Method::Range), true, true),
            (CallKind::Grpc(Method::Snapshot), false, true),
            (CallKind::Grpc(Method::LeaseKeepAlive), false, false),
            (CallKind::V2Delete, false, true),
            (CallKind::Unknown, false, false),
            (CallKind::Grpc(Method::Top), false, false),
        ] {
            assert_eq!(filter.has_method(kind, is_read), audited, "{kind:?}");
        }
        assert!(of("Put,Top,POST").is_ok());
        assert!(of("put").unwrap_err().contains("\"put\""));
        assert!(of("").is_err());
    }

    #[test]
    fn a_range_is_audited_if_any_part_of_it_is() {
        let config = AuditConfig {
            prefixes: words("/r/"),
            exclude_prefixes: words("/r/leases/"),
            exclude_clients: words("user:bot"),
            ..Default::default()
        };
        let filter = Filter::new(&config, &[]).unwrap();
        for (key, end, audited) in [
            ("/r/pods/a", "", true),
            ("/s", "", false),
            ("/", "0", true),
            ("/a", "\0", true),
            ("/a", "/r/", false),
            ("/r/leases/a", "", false),
            ("/r/leases/", "/r/leases0", false),
            ("/r/leases/", "/r/z", true),
        ] {
            let keys = [key_use(KeyOp::Delete, &key.into(), &end.into())];
            assert_eq!(filter.has_keys(&keys), audited, "{key} {end}");
        }
        assert!(filter.has_keys(&[]));
        assert!(filter.has_client("user:alice", "addr:local"));
        assert!(!filter.has_client("user:bot", "addr:local"));
    }

    #[test]
    fn prefixes_have_wildcards_and_an_address_selects_its_users() {
        let config = AuditConfig {
            prefixes: words("/s/*,/t/*/secrets/"),
            exclude_prefixes: words("/s/*/tmp/"),
            clients: words("addr:0::1"),
            ..Default::default()
        };
        let filter = Filter::new(&config, &[]).unwrap();
        for (key, end, audited) in [
            ("/s/a", "", true),
            ("/s/a/tmp/x", "", false),
            ("/s/a/tmp/", "/s/a/tmp0", false),
            ("/s/a/tmp/", "/s/b", true),
            ("/t/a/secrets/x", "", true),
            ("/t/a/pods/x", "", false),
            ("/t/a/", "/t/a0", true),
            ("/u/", "/u0", false),
        ] {
            let keys = [key_use(KeyOp::Delete, &key.into(), &end.into())];
            assert_eq!(filter.has_keys(&keys), audited, "{key} {end}");
        }
        assert!(filter.has_client("user:alice", "addr:::1"));
        assert!(!filter.has_client("user:alice", "addr:local"));
    }

    #[test]
    fn a_certificate_selects_all_of_its_users_and_excludes_only_its_own() {
        let of = |config| Filter::new(&config, &[]).unwrap();
        let only = of(AuditConfig { clients: words("cert:a"), ..Default::default() });
        let except = of(AuditConfig { exclude_clients: words("cert:a"), ..Default::default() });
        for (client, origin, selected, excluded) in [
            ("cert:a", "cert:a", true, true),
            ("user:a", "cert:a", true, true),
            ("user:b", "cert:a", true, false),
            ("user:a", "cert:b", false, false),
            ("user:a", "addr:local", false, false),
        ] {
            assert_eq!(only.has_client(client, origin), selected, "{client} {origin}");
            assert_eq!(except.has_client(client, origin), !excluded, "{client} {origin}");
        }
    }
}
