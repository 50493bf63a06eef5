//! Project tasks: `cargo xtask ci | tidy | ignored | codegen | interop | upgrade | sim | torture |
//! mutants | dist | peers`.

#![forbid(unsafe_code)]

mod bans;
mod ci;
mod compat;
mod dist;
mod features;
mod folders;
mod ignored;
mod interop;
mod layers;
mod paths;
mod peers;
mod shell;
mod sim;
mod style;
mod tidy;
mod torture;
mod upgrade;

use std::process::ExitCode;

const USAGE: &str = "\
cargo xtask TASK
  ci                format, lint, tidy, generated code: what a machine checks besides tests
  tidy              check dependencies between folders, module comments, paths in documents and
                    comments, the list of features, tests that skip silently, statements that
                    bind several values, and the width of comments
  ignored [--strict] [-p PACKAGE].. [FILTER..]
                    run the tests that need more than Rust (root, FUSE, etcd, S3 and so on), and list
                    those that this machine cannot run; with --strict, fail if there are any
  bans              test that the bans on clocks, threads and I/O apply to each deterministic crate
  codegen [--check] write (or check) crates/api/src/generated
  interop [PART..]  tests with a real etcd, the real etcdctl and other languages' clients; parts:
                    clients, transcripts, ctl, ctl-v2, server-v2, way-back, differential,
                    rights; the last three use $OXETCD_REFERENCE_ETCD (3.5 to 3.7) if it is set;
                    many-leases, rust-client, jetcd, patroni and upstream run only if named
  upgrade [COMMIT] [OPTION..]
                    build the last release, or COMMIT, and replace its members one by one by this
                    one's, there and back, under load; options are those of
                    `cargo run -p cluster --bin upgrade`
  sim [OPTION..]    run seeds of the simulator; options: --seeds N, --from SEED, --threads N, --release
  torture [OPTION..]
                    test an optimized build against a model, under faults, repairs and restores;
                    options: --seed N, --minutes M, --binary PATH, --etcd PATH, --help for more
  mutants [--seeds N] [--threads N] [--mutant NAME,..|common] [--table FILE]
                    find the first seed that catches each mutant; without --mutant, write the table to
                    FILE or docs/internals/mutants.md
  dist [OPTION..]   the files of a release: images, archives, deb, rpm, chart, checksums; options:
                    --arch amd64|arm64, --binary PATH, --out DIR, --repository HOST/PATH,
                    --revision N, --trial (packaging/README.md)
  image [OPTION..]  only the images; options are those of dist
  dist-check [--from DIR | --binary PATH] [PART..]
                    install and run these files, as root in namespaces; parts: reproducible,
                    documents, image, deb, rpm, chart, kubespray, bitnami, manual
  peers [etcd]      only fetch what interop needs, or only etcd 3.5, check the versions of etcd,
                    and print where it is";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let task = args.first().map_or("", String::as_str);
    let result = match task {
        "ci" => ci::run(),
        "tidy" => tidy::run(),
        "ignored" => ignored::run(&args[1..]),
        "bans" => bans::test(),
        "codegen" => ci::codegen(args.iter().any(|arg| arg == "--check")),
        "interop" => interop::run(&args[1..]),
        "upgrade" => upgrade::run(&args[1..]),
        "sim" => sim::run(&args[1..]),
        "torture" => torture::run(&args[1..]),
        "mutants" => sim::mutants(&args[1..]),
        "dist" => dist::all(&args[1..]),
        "image" => dist::images(&args[1..]),
        "dist-check" => dist::check::run(&args[1..]),
        "peers" if args.iter().any(|arg| arg == "etcd") => {
            peers::etcd_35().map(|etcd| println!("{}", etcd.display()))
        }
        "peers" => peers::all(),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask {task}: {error:#}");
            ExitCode::FAILURE
        }
    }
}
