//! The pages of `/debug/pprof/`.
//!
//! Threads take the place of goroutines, and components of the process take the place of heap call
//! stacks. Go execution traces are not supported.

use std::{fmt::Write as _, os::unix::ffi::OsStrExt as _, time::Duration};

use http::StatusCode;

use crate::telemetry::profile::{
    cpu,
    format::Profile,
    heap::{HeapPart, heap},
    symbol::name_of,
    threads::{list, threads},
};

/// The profiles and their descriptions in the index.
const PROFILES: &[(&str, &str)] = &[
    ("allocs", "alias of heap"),
    ("block", "always empty: lock waits are not recorded"),
    ("cmdline", "the command line of this process"),
    ("goroutine", "the threads of this process"),
    ("heap", "memory use by component"),
    ("mutex", "always empty: lock contention is not recorded"),
    ("profile", "CPU profile; set its duration with ?seconds=N"),
    ("symbol", "maps addresses to function names"),
    ("threadcreate", "alias of goroutine"),
    ("trace", "not supported: Go execution trace"),
];
/// The default and the maximum duration of a CPU profile.
const PROFILE_SECONDS: u64 = 30;
const PROFILE_SECONDS_MAX: u64 = 3600;

/// The response to a `/debug/pprof/` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Page {
    Html(String),
    Text(Vec<u8>),
    /// A binary profile, which is served as a download.
    Profile(Vec<u8>),
    Refused(StatusCode, String),
}

/// Returns the page `name`. `symbols` has the addresses for the `symbol` page, in the form
/// `0x1+0x2`. `known` is the part of the heap that the caller has measured.
pub async fn page(name: &str, query: &str, symbols: String, known: HeapPart) -> Page {
    let as_text = number(query, "debug").is_some_and(|debug| debug > 0);
    match name {
        "" => Page::Html(index()),
        "cmdline" => {
            let line: Vec<Vec<u8>> =
                std::env::args_os().map(|arg| arg.as_os_str().as_bytes().to_vec()).collect();
            Page::Text(line.join(&0))
        }
        "profile" => {
            let seconds = number(query, "seconds").filter(|seconds| *seconds > 0);
            let seconds = seconds.unwrap_or(PROFILE_SECONDS).min(PROFILE_SECONDS_MAX);
            match cpu::sample(Duration::from_secs(seconds)).await {
                Ok(profile) => Page::Profile(profile),
                Err(error) => {
                    let text = format!("Could not enable CPU profiling: {error}");
                    Page::Refused(StatusCode::INTERNAL_SERVER_ERROR, text)
                }
            }
        }
        "heap" | "allocs" => Page::Profile(heap(known)),
        "goroutine" | "threadcreate" if as_text => Page::Text(list(name).into()),
        "goroutine" | "threadcreate" => Page::Profile(threads(name)),
        "block" | "mutex" => Page::Profile(empty()),
        "symbol" => {
            let names = executor::blocking(move || names(&symbols)).await;
            Page::Text(names.unwrap_or_default().into())
        }
        "trace" => {
            let text = "Go execution traces are not supported by oxetcd";
            Page::Refused(StatusCode::NOT_IMPLEMENTED, text.to_owned())
        }
        _ => Page::Refused(StatusCode::NOT_FOUND, "Unknown profile".to_owned()),
    }
}

/// Returns a numeric query parameter.
fn number(query: &str, name: &str) -> Option<u64> {
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    pairs.find(|(key, _)| *key == name)?.1.parse().ok()
}

/// Returns an empty contention profile.
fn empty() -> Vec<u8> {
    Profile::new(&[("contentions", "count"), ("delay", "nanoseconds")]).gzipped()
}

fn index() -> String {
    let mut page = String::from(
        "<html>\n<head>\n<title>/debug/pprof/</title>\n</head>\n<body>\n<p>Profiles:</p>\n<table>\n",
    );
    for (name, what) in PROFILES {
        writeln!(page, "<tr><td><a href='{name}'>{name}</a></td><td>{what}</td></tr>")
            .expect("writing to a string cannot fail");
    }
    page + "</table>\n</body>\n</html>\n"
}

/// Resolves addresses of the form `0x1+0x2` to function names, one per line.
fn names(addresses: &str) -> String {
    let mut text = String::from("num_symbols: 1\n");
    for address in addresses.split('+').filter_map(|word| word.trim().strip_prefix("0x")) {
        let found = u64::from_str_radix(address, 16).ok().filter(|address| *address != 0);
        if let Some((address, name)) = found.and_then(|address| Some((address, name_of(address)?)))
        {
            writeln!(text, "{address:#x} {name}").expect("writing to a string cannot fail");
        }
    }
    text
}
