//! The first screen of `oxetcd --help`: the programs in this one file.

use std::ffi::OsString;

const OVERVIEW: &str = "\
oxetcd is etcd, etcdctl and etcdutl in one file.

  oxetcd [server] [flags]   a member of a cluster (etcd)
  oxetcd ctl COMMAND        the client (etcdctl): get, put, member, snapshot, shell, ...
  oxetcd utl COMMAND        work on the files of a stopped member (etcdutl): check, restore, export, ...
  oxetcd bench COMMAND      a load generator
  oxetcd gateway start      a TCP proxy
  oxetcd grpc-proxy start   a gRPC proxy
  oxetcd sh [-c LINE]       a small sh for images that have none

Each takes --help. Copied or linked as etcd, etcdctl, etcdutl or sh, the file is that program.
";

/// Prints the overview if the arguments ask for help, or begin with a word that names no program.
/// Returns whether they ask for nothing more; `--help` goes on with the flags of the server.
pub(crate) fn answer(args: &[OsString]) -> bool {
    let first = args.first().and_then(|word| word.to_str()).unwrap_or_default();
    match first {
        "help" | "--help" | "-help" | "-h" => println!("{OVERVIEW}"),
        _ if first.is_empty() || first.starts_with('-') => {}
        _ => eprintln!("{first:?} is none of the programs here.\n\n{OVERVIEW}"),
    }
    first == "help"
}
