//! The named workloads of `compare`. Each load is defined by its command line.

use crate::{
    args::{Cli, Command, Verb},
    launch::members::Layout,
};
use anyhow::{Context as _, Result, bail, ensure};
use clap::Parser as _;

#[derive(Clone, Debug)]
pub(crate) struct Workload {
    pub(crate) name: String,
    pub(crate) kind: Kind,
}

#[derive(Clone, Debug)]
pub(crate) enum Kind {
    Load(Box<Verb>, Layout),
    /// The time from starting a new member to its first write.
    FirstWrite,
    /// The memory and CPU usage of an idle server.
    Idle,
    /// A kill and a restart.
    Restart {
        /// How many times each key is written.
        revisions: u64,
        /// Whether the page cache is cold.
        cold: bool,
    },
    /// Clients with mutual TLS that reconnect after a restart.
    Reconnect,
}

/// The workloads that are closest to a real cluster.
const KUBERNETES: [(&str, &str); 4] = [
    // A new cluster fills its first WAL segment after about 120 s at this rate.
    ("kubernetes-200", "cluster tls kubernetes --rate 200 --compact-interval 60s --duration 130s"),
    ("kubernetes-50", "cluster tls kubernetes --rate 50 --compact-interval 3s"),
    ("kubernetes-500", "cluster tls kubernetes --rate 500 --compact-interval 3s"),
    ("kubernetes-5000", "cluster tls kubernetes --rate 5000 --compact-interval 3s"),
];

/// The names and command lines of the loads. The numbers of clients and connections for `put` are
/// those of etcd's published benchmarks.
const LOADS: &[(&str, &str)] = &[
    // Like the leader elections of a control plane at rest. The times are long, so that backend
    // commits that are seconds apart are counted fairly.
    (
        "quiet",
        "put --preload 1000 --key-space-size 2 --val-size 500 --rate 2 --warmup 15s --duration 40s",
    ),
    ("put-10", "put --clients 10 --connections 10 --val-size 256"),
    ("put-300", "put --clients 300 --connections 30 --val-size 256"),
    ("put-1", "put --clients 1 --connections 1 --val-size 256"),
    ("put-100", "put --clients 100 --connections 10 --val-size 256"),
    ("put-1000", "put --clients 1000 --connections 100 --val-size 256"),
    ("put-rate-2000", "put --clients 1000 --connections 10 --val-size 256 --rate 2000"),
    (
        "range-s-100",
        "range --fill --key-space-size 10000 --serializable --clients 100 --connections 10",
    ),
    ("range-l-100", "range --fill --key-space-size 10000 --clients 100 --connections 10"),
    (
        "range-s-1000",
        "range --fill --key-space-size 10000 --serializable --clients 1000 --connections 100",
    ),
    ("range-l-1000", "range --fill --key-space-size 10000 --clients 1000 --connections 100"),
    (
        "list-500",
        "range --fill --key-space-size 10000 --val-size 1024 --span 500 --clients 10 \
         --connections 2",
    ),
    (
        "list-10k",
        "range --fill --key-space-size 10000 --val-size 1024 --span 10000 --clients 1 \
         --connections 1",
    ),
    (
        "list-10k-16",
        "range --fill --key-space-size 10000 --val-size 1024 --span 10000 --clients 16 \
         --connections 16",
    ),
    ("list-pods", "range --fill --key-space-size 5000 --pods --span 5000"),
    (
        "range-stream-10k",
        "range-stream --fill --key-space-size 10000 --val-size 1024 --span 10000 --clients 1 \
         --connections 1",
    ),
    (
        "put-while-lists",
        "put --clients 100 --connections 10 --val-size 256 --rate 1000 --background lists",
    ),
    (
        "put-while-compaction",
        "put --clients 100 --connections 10 --val-size 256 --rate 1000 --background compaction \
         --background-keys 1000000",
    ),
    (
        "put-while-snapshot",
        "put --clients 100 --connections 10 --val-size 256 --rate 1000 --background snapshot \
         --background-keys 500000",
    ),
    (
        "put-while-defrag",
        "put --clients 100 --connections 10 --val-size 256 --rate 1000 --background defrag \
         --background-keys 500000",
    ),
    (
        "put-while-catch-up",
        "put --clients 100 --connections 10 --val-size 256 --rate 1000 --background catch-up",
    ),
    (
        "put-while-leases",
        "put --clients 100 --connections 10 --val-size 256 --rate 1000 --background leases",
    ),
    (
        "put-while-leases-1m",
        "put --clients 100 --connections 10 --val-size 256 --rate 1000 --duration 70s \
         --background leases --background-keys 1000000 --background-ttl 60",
    ),
    (
        "put-5000-while-snapshot-1g",
        "put --clients 100 --connections 10 --val-size 256 --rate 5000 --background snapshot \
         --background-keys 1000000 --background-val-size 1024",
    ),
    (
        "txn-k8s",
        "txn-k8s --key-prefix /registry/pods/default/ --key-size 48 --key-space-size 10000 \
         --val-size 1024 --clients 100 --connections 10",
    ),
    ("txn-mixed", "txn-mixed --fill --key-space-size 10000 --clients 100 --connections 10"),
    ("stm", "stm --clients 100 --connections 10"),
    ("watch-get", "watch-get --clients 100 --connections 10 --events 100"),
    ("watch-1000", "watch --watchers 1000 --connections 10"),
    ("watch-latency", "watch-latency --watchers 1000 --connections 10 --clients 100 --rate 1000"),
    ("lease-grant", "lease-grant --clients 100 --connections 10"),
    ("keepalive-100", "lease-keepalive --clients 100 --connections 10"),
    ("keepalive", "lease-keepalive --clients 1000 --connections 10"),
    ("tls-put-100", "tls put --clients 100 --connections 10 --val-size 256"),
    ("tls-put-100k", "tls put --clients 100 --connections 10 --total 100000 --val-size 256"),
    ("tls-range-l-100", "tls range --fill --key-space-size 10000 --clients 100 --connections 10"),
    (
        "tls-list-10k",
        "tls range --fill --key-space-size 10000 --val-size 1024 --span 10000 --clients 1 \
         --connections 1",
    ),
    ("tls-list-pods", "tls range --fill --key-space-size 5000 --pods --span 5000"),
    // The lists above find their values among the recent ones in memory; this one reads the file.
    ("tls-list-stored", "tls range --fill --key-space-size 50000 --pods --span 5000"),
];

/// The names of the workloads that are not loads.
const IDLE: &str = "idle";
const FIRST_WRITE: &str = "first-write";
const RECONNECT: &str = "tls-reconnect";
const RESTART: &str = "restart";
const RESTARTS: [(&str, &str); 4] = [
    (RESTART, "restart"),
    ("restart-2rev", "restart --revisions 2"),
    ("restart-cold", "restart --cold"),
    ("restart-2rev-cold", "restart --revisions 2 --cold"),
];
/// The loads on three members.
const CLUSTERS: [(&str, &str); 5] = [
    // With a fixed number of puts, the faster server does not end up with more data.
    (
        "cluster-put-100k",
        "cluster put --clients 1000 --connections 99 --total 100000 --val-size 256",
    ),
    ("cluster-put-1000", "cluster put --clients 1000 --connections 99 --val-size 256"),
    // These are not saturated. A busy Kubernetes control plane writes at about this rate.
    (
        "cluster-txn-500",
        "cluster txn-k8s --key-prefix /registry/pods/default/ --key-size 48 --key-space-size 5000 \
         --val-size 3400 --clients 50 --connections 3 --rate 500",
    ),
    ("cluster-get-1", "cluster range --fill --key-space-size 1000 --clients 1 --connections 1"),
    ("follower-get-1", "follower range --fill --key-space-size 1000 --clients 1 --connections 1"),
];

/// Returns the name and the command line of every workload.
pub(crate) fn list() -> Vec<(&'static str, &'static str)> {
    let mut all = KUBERNETES.to_vec();
    all.extend([(IDLE, IDLE), (FIRST_WRITE, FIRST_WRITE)]);
    all.extend(LOADS);
    all.push((RECONNECT, RECONNECT));
    all.extend(CLUSTERS);
    all.extend(RESTARTS);
    all
}

/// Returns the workloads in `names`, followed by the custom ones in `own`, which have the form
/// `name=command line`. Returns all named workloads if both are empty.
pub(crate) fn select(names: &[String], own: &[String]) -> Result<Vec<Workload>> {
    let known = list();
    let mut chosen = Vec::new();
    if names.is_empty() && own.is_empty() {
        for (name, line) in &known {
            chosen.push(workload(name, line)?);
        }
    }
    for name in names {
        let Some((name, line)) = known.iter().find(|(known, _)| known == name) else {
            bail!("unknown workload {name:?}; use --list to see the available workloads");
        };
        chosen.push(workload(name, line)?);
    }
    for text in own {
        let (name, line) =
            text.split_once('=').context("invalid --workload: expected NAME=COMMAND")?;
        ensure!(!name.is_empty(), "invalid --workload: the name is empty");
        chosen.push(workload(name, line)?);
    }
    Ok(chosen)
}

fn workload(name: &str, line: &str) -> Result<Workload> {
    let kind = match line {
        "idle" => Kind::Idle,
        FIRST_WRITE => Kind::FirstWrite,
        RECONNECT => Kind::Reconnect,
        line if line.starts_with(RESTART) => Kind::Restart {
            revisions: if line.contains("--revisions 2") { 2 } else { 1 },
            cold: line.contains("--cold"),
        },
        mut line => {
            let mut layout = Layout::default();
            while let Some((word, rest)) = line.split_once(' ') {
                match word {
                    "cluster" => layout.cluster = true,
                    "follower" => {
                        layout.cluster = true;
                        layout.follower = true;
                    }
                    "tls" => layout.tls = true,
                    _ => break,
                }
                line = rest;
            }
            let verb = verb(line).with_context(|| format!("invalid workload {name:?}"))?;
            Kind::Load(Box::new(verb), layout)
        }
    };
    Ok(Workload { name: name.to_owned(), kind })
}

/// Parses the command line of a load.
pub(crate) fn verb(line: &str) -> Result<Verb> {
    let words = std::iter::once("bench").chain(line.split_whitespace());
    match Cli::try_parse_from(words)?.command {
        Command::Verb(verb) => Ok(*verb),
        _ => bail!("{line:?} is not a load command"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_named_workload_is_valid_and_named_once() {
        let all = select(&[], &[]).expect("valid");
        assert_eq!(all.len(), list().len());
        let mut names: Vec<_> = all.iter().map(|workload| workload.name.as_str()).collect();
        names.sort();
        names.dedup();
        assert_eq!(names.len(), all.len());
        for workload in &all {
            if let Kind::Load(verb, _) = &workload.kind {
                verb.load().check().expect("valid options");
            }
        }
    }

    #[test]
    fn names_and_own_workloads_are_chosen() {
        let names = ["restart".to_owned(), "put-1".to_owned()];
        let own = ["x=tls cluster put --clients 7".to_owned()];
        let chosen = select(&names, &own).expect("valid");
        let names: Vec<_> = chosen.iter().map(|workload| workload.name.as_str()).collect();
        assert_eq!(names, ["restart", "put-1", "x"]);
        let Kind::Load(verb, layout) = &chosen[2].kind else { panic!("a load") };
        assert_eq!(*layout, Layout { cluster: true, follower: false, tls: true });
        assert_eq!(verb.load().clients, 7);
    }

    #[test]
    fn invalid_workloads_are_rejected() {
        assert!(select(&["fly".to_owned()], &[]).is_err());
        for own in ["put", "=put", "x=fly", "x=compare"] {
            assert!(select(&[], &[own.to_owned()]).is_err(), "{own}");
        }
    }
}
