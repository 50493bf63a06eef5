//! The multi-call binary, which contains the server, the command-line tools and the load generator.
//!
//! The name that it is called by selects the program (`etcd`, `etcdctl`, `etcdutl`, `sh`). Under
//! any other name, the first argument does (`server`, `ctl`, `utl`, `bench`, `sh`). The default is
//! the server, so `oxetcd --data-dir x` equals `etcd --data-dir x`. The server's first argument may
//! select a proxy instead (`gateway`, `grpc-proxy`).

mod allocator;
mod go_runtime;
mod huge_pages;
mod overview;
mod page_writes;
mod pipe;
mod resolver;
mod threads;

use std::{ffi::OsString, path::Path, process::ExitCode};

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

/// The program to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Server,
    Ctl,
    Utl,
    Bench,
    Proxy,
    Sh,
    /// The server, because neither the name nor the first argument selects a program.
    Unnamed,
}

fn main() -> ExitCode {
    resolver::use_built_in_sources();
    threads::fall_back_to_clone();
    pipe::exit_quietly_when_closed();
    if let Some(commit) = option_env!("OXETCD_GIT_SHA") {
        config::GIT_SHA.get_or_init(|| commit);
    }
    let (role, args) = role(std::env::args_os().collect());
    if role != Role::Sh {
        go_runtime::set_signal_defaults();
    }
    // The tools keep these settings, because the commands that they run would inherit the changes.
    if matches!(role, Role::Server | Role::Unnamed | Role::Proxy) {
        go_runtime::raise_file_limit();
        huge_pages::disable();
    }
    match role {
        Role::Unnamed if overview::print_if_requested(&args) => ExitCode::SUCCESS,
        Role::Server | Role::Unnamed => {
            if role == Role::Server {
                overview::explain_client_command(&args);
            }
            let allocator = daemon::Allocator {
                give_back: allocator::give_back,
                retain_for: allocator::retain_for,
                in_use: allocator::in_use,
            };
            daemon::main(named("etcd", args), allocator)
        }
        Role::Ctl => etcdctl::main(named("etcdctl", args), etcdutl::main, etcdutl::backup::run),
        Role::Utl => etcdutl::main(named("etcdutl", args)),
        Role::Bench => bench::main(named("oxetcd bench", args)),
        Role::Proxy => proxy::main(args),
        Role::Sh => mini_sh::main(args, etcdctl::console),
    }
}

/// Prepends the program name, which each tool expects as its first argument.
fn named(name: &str, args: Vec<OsString>) -> Vec<OsString> {
    std::iter::once(OsString::from(name)).chain(args).collect()
}

/// Selects the program, and returns it with the remaining arguments.
fn role(mut args: Vec<OsString>) -> (Role, Vec<OsString>) {
    let program = if args.is_empty() { OsString::new() } else { args.remove(0) };
    let name = Path::new(&program).file_name().unwrap_or_default().to_string_lossy().into_owned();
    match name.as_str() {
        "etcd" => return (server_or_proxy(&args), args),
        "etcdctl" => return (Role::Ctl, args),
        "etcdutl" => return (Role::Utl, args),
        "sh" | "-sh" => return (Role::Sh, args),
        _ => {}
    }
    let by_word = match args.first().and_then(|word| word.to_str()) {
        Some("server" | "etcd") => Some(Role::Server),
        Some("ctl" | "etcdctl") => Some(Role::Ctl),
        Some("utl" | "etcdutl") => Some(Role::Utl),
        Some("bench") => Some(Role::Bench),
        Some("sh") => Some(Role::Sh),
        _ => None,
    };
    match by_word {
        Some(role) => {
            args.remove(0);
            match role {
                Role::Server => (server_or_proxy(&args), args),
                role => (role, args),
            }
        }
        None if server_or_proxy(&args) == Role::Proxy => (Role::Proxy, args),
        None => (Role::Unnamed, args),
    }
}

fn server_or_proxy(args: &[OsString]) -> Role {
    match args.first().and_then(|word| word.to_str()) {
        Some(word) if proxy::is_command(word) => Role::Proxy,
        _ => Role::Server,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(words: &[&str]) -> (Role, usize) {
        let (role, args) = role(words.iter().map(OsString::from).collect());
        (role, args.len())
    }

    #[test]
    fn the_program_name_takes_precedence_over_the_first_argument() {
        assert_eq!(of(&["/usr/bin/etcd", "--name", "x"]), (Role::Server, 2));
        assert_eq!(of(&["etcdctl", "server"]), (Role::Ctl, 1));
        assert_eq!(of(&["oxetcd", "utl", "version"]), (Role::Utl, 1));
        assert_eq!(of(&["oxetcd", "bench"]), (Role::Bench, 0));
        assert_eq!(of(&["oxetcd", "--version"]), (Role::Unnamed, 1));
        assert_eq!(of(&["oxetcd"]), (Role::Unnamed, 0));
        assert_eq!(of(&["/bin/sh", "-c", "etcd"]), (Role::Sh, 2));
        assert_eq!(of(&["etcd", "gateway", "start"]), (Role::Proxy, 2));
        assert_eq!(of(&["oxetcd", "server", "grpc-proxy"]), (Role::Proxy, 1));
        assert_eq!(of(&["oxetcd", "grpc-proxy", "--help"]), (Role::Proxy, 2));
    }
}
