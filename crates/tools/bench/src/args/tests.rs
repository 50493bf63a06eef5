//! Tests the parsing of the command line.

use super::*;
use crate::{
    args::load::{Background, Consistency},
    load::Limit,
};
use client::endpoint::Security;
use std::time::Duration;

fn parse(line: &str) -> Cli {
    Cli::try_parse_from(std::iter::once("bench").chain(line.split(' '))).expect("parses")
}

fn verb(line: &str) -> Verb {
    match parse(line).command {
        Command::Verb(verb) => *verb,
        other => panic!("{other:?} is not a load"),
    }
}

#[test]
fn the_command_line_is_well_formed() {
    use clap::CommandFactory as _;
    Cli::command().debug_assert();
}

#[test]
fn all_options_of_put_are_parsed() {
    let Verb::Put(args) = verb(
        "put --endpoint http://localhost:12379 --connections 10 --clients 100 --total 5 \
         --duration 2m --rate 1500 --key-size 32 --val-size 1024 --key-space-size 77 --sequential \
         --seed 9 --json out.json --server-pid 42 --warmup 500ms",
    ) else {
        panic!("a put")
    };
    assert_eq!(args.load.endpoints[0].authority, "localhost:12379");
    assert_eq!((args.load.connections, args.load.clients), (10, 100));
    assert_eq!(
        args.load.limit(),
        Limit::new(Some(5), Some(Duration::from_secs(120))).expect("set")
    );
    assert_eq!(args.load.rate, Some(1500.0));
    assert_eq!(args.load.warmup, Duration::from_millis(500));
    assert_eq!((args.keys.key_size, args.keys.key_space_size), (32, 77));
    assert!(args.keys.sequential);
    assert_eq!(args.values.val_size, 1024);
    assert_eq!((args.load.seed, args.load.server_pid), (9, vec![42]));
}

#[test]
fn a_load_is_always_bounded() {
    assert_eq!(verb("put").load().limit(), Limit::of_total(10_000));
    let timed = verb("put --duration 3");
    assert_eq!(timed.load().limit(), Limit::of_duration(Duration::from_secs(3)));
    assert!(verb("put --total 0").load().check().is_err());
    assert!(verb("put --clients 0").load().check().is_err());
    assert!(verb("put --duration 0s").load().check().is_err());
}

#[test]
fn only_kubernetes_is_an_open_loop_by_default() {
    let defaults = |line| (verb(line).load().rate, verb(line).load().clients);
    assert_eq!(defaults("kubernetes"), (Some(500.0), 300));
    assert_eq!(defaults("put"), (None, 1));
}

#[test]
fn kubernetes_compacts_nothing_unless_it_is_asked_to() {
    assert!(
        matches!(verb("kubernetes"), Verb::Kubernetes(args) if args.compact_interval.is_zero())
    );
}

#[test]
fn a_slow_open_loop_does_not_count_as_stalled() {
    assert_eq!(verb("put --rate 0.01").load().stall(), Duration::from_secs(200));
    assert_eq!(verb("put --rate 100").load().stall(), Duration::from_secs(30));
}

#[test]
fn the_flag_names_of_etcds_tool_are_accepted() {
    let Verb::Range(args) = verb("range --endpoints 127.0.0.1:1 --conns 2 --consistency s") else {
        panic!("a range")
    };
    assert!(args.is_serializable());
    assert_eq!(args.put.load.connections, 2);
    let Verb::Range(args) = verb("range") else { panic!("a range") };
    assert_eq!(args.consistency, Consistency::Linearizable);
    assert!(!args.is_serializable());
    let Verb::Range(args) = verb("range --serializable") else { panic!("a range") };
    assert!(args.is_serializable());
}

#[test]
fn every_verb_is_named_as_typed() {
    for name in [
        "kubernetes",
        "put",
        "range",
        "txn-put",
        "txn-k8s",
        "txn-mixed",
        "range-stream",
        "stm",
        "watch",
        "watch-get",
        "watch-latency",
        "lease-grant",
        "lease-keepalive",
    ] {
        assert_eq!(verb(name).name(), name);
    }
}

#[test]
fn invalid_command_lines_are_rejected() {
    for line in [
        "put --rate 0",
        "put --rate x",
        "put --duration 3x",
        "put --user nobody",
        "put --cert a",
        "put --background sleep",
        "put --endpoint nowhere",
        "put --endpoint unix:///socket",
        "put --sequential --random",
        "range --serializable --consistency l",
        "fly",
    ] {
        let words = std::iter::once("bench").chain(line.split(' '));
        assert!(Cli::try_parse_from(words).is_err(), "{line}");
    }
}

#[test]
fn every_background_activity_is_parsed() {
    let kinds = [
        ("lists", Background::Lists),
        ("compaction", Background::Compaction),
        ("snapshot", Background::Snapshot),
        ("defrag", Background::Defrag),
        ("catch-up", Background::CatchUp),
        ("leases", Background::Leases),
    ];
    for (name, kind) in kinds {
        assert_eq!(verb(&format!("put --background {name}")).load().background, Some(kind));
    }
}

#[test]
fn background_flags_are_parsed() {
    let put = verb(
        "put --background leases --background-keys 1 --background-val-size 2 \
         --background-watchers 3 --background-ttl 4",
    );
    let load = put.load();
    assert_eq!(load.background, Some(Background::Leases));
    assert_eq!((load.background_keys, load.background_val_size), (1, 2));
    assert_eq!((load.background_watchers, load.background_ttl), (3, 4));
}

#[test]
fn the_spellings_of_etcds_benchmark_are_accepted() {
    verb("put --endpoint 127.0.0.1:1 --conns 2 --sequential-keys");
    verb("range --consistency l");
    for isolation in ["c", "r", "s", "ss"] {
        verb(&format!("stm --isolation {isolation}"));
    }
}

#[test]
fn page_writes_no_file_by_default() {
    let cli = parse("page compare.json");
    let Command::Page(args) = cli.command else { panic!("expected the command page") };
    assert_eq!(args.out.as_os_str(), "-");
}

#[test]
fn endpoints_tls_and_credentials_are_parsed() {
    let load = verb("put --endpoints https://a:1,b:2 --cacert ca --user root:a:b --server-pid 1,2");
    let load = load.load();
    let places: Vec<_> =
        load.endpoints.iter().map(|e| (e.host.as_str(), e.port, e.security)).collect();
    assert_eq!(places, [("a", 1, Security::Required), ("b", 2, Security::Optional)]);
    let user = load.security.user.as_ref().expect("given");
    assert_eq!((user.name.as_str(), user.password.as_str()), ("root", "a:b"));
    assert_eq!(load.server_pid, [1, 2]);
}

#[test]
fn durations() {
    assert_eq!(duration("1.5s"), Ok(Duration::from_millis(1500)));
    assert_eq!(duration("2h"), Ok(Duration::from_secs(7200)));
    assert!(duration("").is_err());
    assert!(duration("-1s").is_err());
    assert!(duration("1e300h").is_err());
}

#[test]
fn compare_takes_lists() {
    let Command::Compare(args) = parse(
        "compare --oxetcd a --etcd b --workloads put-1,put-100 --workload x=put --server-arg \
         --quota-backend-bytes=1",
    )
    .command
    else {
        panic!("a comparison")
    };
    assert_eq!(args.workloads, ["put-1", "put-100"]);
    assert_eq!(args.own, ["x=put"]);
    assert_eq!(args.host.server_args, ["--quota-backend-bytes=1"]);
}
