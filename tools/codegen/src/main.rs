//! Generates `crates/api/src/generated` and the tables in
//! `crates/compat/go-text/src/protojson/generated` from `crates/api/proto`, without protoc.
//!
//! The output is committed. `--check` writes nothing, and fails if it is stale.

#![forbid(unsafe_code)]

mod names;
mod services;
mod tables;

use std::{fs, path::Path, process::ExitCode};

use protox::prost_reflect::DescriptorPool;

const PROTOS: [&str; 13] = [
    "authpb.proto",
    "etcdserverpb.proto",
    "health.proto",
    "leasepb.proto",
    "membershippb.proto",
    "mvccpb.proto",
    "oxetcdpb.proto",
    "raft_internal.proto",
    "raftpb.proto",
    "snappb.proto",
    "v3electionpb.proto",
    "v3lockpb.proto",
    "walpb.proto",
];

fn main() -> ExitCode {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates");
    let check = std::env::args().any(|arg| arg == "--check");
    let mut stale = Vec::new();
    for (name, generate) in
        [("api/src", generate as fn(&Path, &Path)), ("compat/go-text/src/protojson", write_tables)]
    {
        let fresh = std::env::temp_dir().join(format!("codegen-{}", std::process::id()));
        fs::create_dir_all(&fresh).expect("create the output directory");
        generate(&crates.join("api/proto"), &fresh);
        stale.extend(install(&fresh, &crates.join(name).join("generated"), check));
        fs::remove_dir_all(&fresh).expect("remove the temporary output");
    }
    if stale.is_empty() {
        return ExitCode::SUCCESS;
    }
    eprintln!("stale generated files: {}; run cargo xtask codegen", stale.join(", "));
    ExitCode::FAILURE
}

/// Writes the tables for the JSON mapping of messages.
fn write_tables(protos: &Path, out: &Path) {
    let descriptors = protox::compile(PROTOS, [protos]).expect("compile the proto files");
    let pool = DescriptorPool::from_file_descriptor_set(descriptors)
        .expect("the descriptor set is complete");
    fs::write(out.join("tables.rs"), tables::tables(&pool)).expect("write the tables");
}

/// Compiles every proto file into `out`. Stubs are behind the features `client` and `server` of
/// `api`; stored key-values keep their encoded form (`RawKeyValue`).
fn generate(protos: &Path, out: &Path) {
    let descriptors = protox::compile(PROTOS, [protos]).expect("compile the proto files");
    prost_build::Config::new()
        .out_dir(out)
        .bytes(["."])
        .extern_path(".mvccpb.KeyValue", "crate::kv::RawKeyValue")
        // etcd writes this field even when it is 0, and `etcd-dump-logs` crashes without it.
        .field_attribute(".raftpb.ConfChange.type", "#[prost(required)]")
        .service_generator(Box::new(services::Stubs))
        .compile_fds(descriptors)
        .expect("generate Rust");
}

/// Copies changed files to `committed`, or only names them when `check` is set.
fn install(fresh: &Path, committed: &Path, check: bool) -> Vec<String> {
    let mut stale = Vec::new();
    for entry in fs::read_dir(fresh).expect("list the output") {
        let path = entry.expect("read the output").path();
        let name = path.file_name().expect("a file has a name");
        let new = fs::read(&path).expect("read a generated file");
        let target = committed.join(name);
        if fs::read(&target).is_ok_and(|old| old == new) {
            continue;
        }
        if check {
            stale.push(name.to_string_lossy().into_owned());
        } else {
            fs::write(&target, new).expect("write a generated file");
        }
    }
    stale
}
