//! `watch`: prints changes as they happen, and optionally runs a command for each.

use std::{io::BufRead, os::unix::ffi::OsStringExt};

use api::{etcdserverpb::WatchCreateRequest, mvccpb::Event};
use bytes::Bytes;
use client::{
    client::Client,
    watch::{ProgressHandle, WatchResponse, Watcher},
};
use go_flags::{
    self, Command, Group, Invocation,
    exit::{Code, Failure, Outcome},
    flag::{Flag, Flags, Kind},
};
use go_text::{
    encoding::as_utf8,
    quote::{quote, quote_list},
    words,
};
use key_view::keyspace::range_of;
use printer::{Display, Output};
use tokio::sync::mpsc;

use crate::{
    process::{self, os},
    session::{Session, print_line},
};

pub(crate) static COMMAND: Command = Command::new(
    "watch [options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
    "Watches a key, a prefix or a range, and prints each change",
    run,
)
.example("  etcdctl watch --prefix /app/ --rev=1")
.group(Group::KeyValue)
.flags(&[
    Flag::new("interactive", Kind::Bool, "read watch commands from standard input").short('i'),
    Flag::new("prefix", Kind::Bool, "watch all keys with this prefix"),
    Flag::new("rev", Kind::Int, "start watching at this revision"),
    Flag::new("prev-kv", Kind::Bool, "print the previous key-value pair with each event"),
    Flag::new(
        "progress-notify",
        Kind::Bool,
        "request periodic progress notifications while there are no events",
    ),
]);

const BAD_COUNT: &str = "bad number of arguments";
const BAD_SEPARATOR: &str = "bad number of arguments (found separator --, but no commands)";
const BAD_ENVIRONMENT: &str = "bad number of arguments (found conflicting environment key)";

/// The number of input lines that are buffered.
const LINES: usize = 16;

type Words = [Vec<u8>];

/// A watch request, and the command to run for each of its events.
struct Plan {
    request: WatchCreateRequest,
    command: Vec<Vec<u8>>,
}

fn run(invocation: &Invocation) -> Outcome {
    let variable = |name: &str| std::env::var_os(name).unwrap_or_default().into_vec();
    let key = variable("ETCDCTL_WATCH_KEY");
    let range_end = variable("ETCDCTL_WATCH_RANGE_END");
    if key.is_empty() && !range_end.is_empty() {
        let end = quote(&range_end);
        return Err(Failure::bad_args(format!(
            "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={end}"
        )));
    }
    let preset: Vec<_> = [key, range_end].into_iter().filter(|key| !key.is_empty()).collect();
    if invocation.flags.bool("interactive") {
        let session = Session::open(invocation)?;
        let client = session.client()?.require_leader();
        return session.run(interactive(session.display(), &client, &preset));
    }
    let (keys, command) = arguments(invocation, &preset).map_err(Failure::bad_args)?;
    let session = Session::open(invocation)?;
    let client = session.client()?.require_leader();
    let plan = plan(&session.flags, keys, command).map_err(Failure::bad_args)?;
    session.run(async {
        let watcher = client.watch(plan.request).await;
        follow(session.display(), watcher, &plan.command).await
    })?;
    Err(Failure::new(Code::Interrupted, "watch is canceled by the server"))
}

/// Returns the keys to watch and the command to run. `preset` has the keys from the environment.
fn arguments<'a>(
    invocation: &'a Invocation,
    preset: &'a Words,
) -> Result<(&'a Words, &'a Words), &'static str> {
    let count = invocation.before_dash.unwrap_or(invocation.args.len());
    let (keys, command) = invocation.args.split_at(count);
    if invocation.before_dash.is_some() && command.is_empty() {
        return Err(BAD_SEPARATOR);
    }
    match (keys, preset) {
        ([], []) => Err(BAD_COUNT),
        (keys, []) | ([], keys) => Ok((keys, command)),
        _ => Err(BAD_ENVIRONMENT),
    }
}

fn plan(flags: &Flags, keys: &Words, command: &Words) -> Result<Plan, &'static str> {
    let prefix = flags.bool("prefix");
    let (key, range_end) = match keys {
        [] => return Err(BAD_COUNT),
        [_, _] if prefix => return Err("`range_end` and `--prefix` are mutually exclusive"),
        [key, end] => (key.clone().into(), end.clone().into()),
        [key, ..] if prefix => range_of(key),
        [key, ..] => (key.clone().into(), Bytes::new()),
    };
    let request = WatchCreateRequest {
        key,
        range_end,
        start_revision: flags.int("rev"),
        progress_notify: flags.bool("progress-notify"),
        prev_kv: flags.bool("prev-kv"),
        ..WatchCreateRequest::default()
    };
    Ok(Plan { request, command: command.to_vec() })
}

/// Prints the responses of a watch until it closes.
async fn follow(display: Display, mut watcher: Watcher, command: &[Vec<u8>]) -> Outcome {
    while let Some(response) = watcher.next().await {
        if let Some(error) = response.error() {
            eprintln!("watch was canceled ({error})");
        }
        if response.is_progress() {
            print_line(format_args!("progress notify: {}", response.header.revision))?;
        }
        display.print(&Output::Watch(&response))?;
        if !command.is_empty() {
            execute(&response, command).await?;
        }
    }
    Ok(())
}

/// Runs the command for each event in turn. If it fails, etcdctl exits.
async fn execute(response: &WatchResponse, command: &[Vec<u8>]) -> Outcome {
    for event in &response.events {
        let environment = environment(event, response.header.revision);
        if let Err(failed) = process::run(command, &environment).await {
            eprintln!("command {} error ({failed})", quote_list(command));
            return Err(Failure::silent(1));
        }
    }
    Ok(())
}

fn environment(event: &Event, revision: i64) -> [(&'static str, std::ffi::OsString); 4] {
    let kv = event.kv.as_ref().and_then(|kv| kv.decode().ok()).unwrap_or_default();
    [
        ("ETCD_WATCH_REVISION", revision.to_string().into()),
        ("ETCD_WATCH_EVENT_TYPE", os(quote(event.r#type().as_str_name()).as_bytes())),
        ("ETCD_WATCH_KEY", os(quote(&kv.key).as_bytes())),
        ("ETCD_WATCH_VALUE", os(quote(&kv.value).as_bytes())),
    ]
}

/// Runs the `watch` and `progress` commands on standard input until it is closed.
async fn interactive(display: Display, client: &Client, preset: &Words) -> Outcome {
    let mut lines = lines();
    let (failed, mut failures) = mpsc::channel(1);
    let mut handles: Vec<ProgressHandle> = Vec::new();
    loop {
        let line = tokio::select! {
            line = lines.recv() => line,
            failure = failures.recv() => {
                return Err(failure.expect("this function holds a sender"));
            }
        };
        let line = line.unwrap_or_else(|| Err(std::io::Error::other("EOF"))).map_err(|error| {
            Failure::new(Code::InvalidInput, format!("error reading watch request line: {error}"))
        })?;
        let shown = String::from_utf8_lossy(&line).into_owned();
        let words = words::split(&line)
            .ok_or_else(|| Failure::new(Code::InvalidInput, "invalid syntax"))?;
        match words.first().map(Vec::as_slice) {
            None => eprintln!("Invalid command: {shown} (watch and progress supported)"),
            Some(b"watch") if words.len() < 2 && preset.is_empty() => {
                eprintln!("Invalid command {shown} (command type or key is not provided)");
            }
            Some(b"watch") => match read_watch(&words[1..], preset)? {
                Ok(plan) => {
                    let watcher = client.watch(plan.request).await;
                    handles.push(watcher.progress_handle());
                    spawn(display, watcher, plan.command, failed.clone());
                }
                Err(why) => eprintln!("Invalid command {shown} ({why})"),
            },
            Some(b"progress") => {
                for handle in &handles {
                    handle.request().await;
                }
            }
            Some(_) => eprintln!("Invalid command {shown} (only support watch)"),
        }
    }
}

/// Parses a `watch` line. The outer error, for invalid flags or argument counts, exits etcdctl. The
/// inner one, for a conflict between them, is only printed.
fn read_watch(words: &[Vec<u8>], preset: &Words) -> Result<Result<Plan, &'static str>, Failure> {
    let parsed = go_flags::parse(vec![&COMMAND], words).map_err(Failure::bad_args)?;
    let (keys, command) = arguments(&parsed, preset).map_err(Failure::bad_args)?;
    Ok(plan(&parsed.flags, keys, command))
}

fn spawn(display: Display, watcher: Watcher, command: Vec<Vec<u8>>, failed: mpsc::Sender<Failure>) {
    tokio::spawn(async move {
        if let Err(failure) = follow(display, watcher, &command).await {
            // The receiver is gone if another watch has failed first.
            let _ = failed.send(failure).await;
        }
    });
}

/// Streams the lines of standard input without their newlines. As in etcd's etcdctl, a last line
/// without a newline is dropped.
fn lines() -> mpsc::Receiver<std::io::Result<Vec<u8>>> {
    let (sender, receiver) = mpsc::channel(LINES);
    std::thread::spawn(move || {
        let mut input = match as_utf8(Box::new(std::io::stdin().lock())) {
            Ok(input) => input,
            Err(error) => return drop(sender.blocking_send(Err(error))),
        };
        loop {
            let mut line = Vec::new();
            let read = input.read_until(b'\n', &mut line);
            if read.is_err() || line.pop() != Some(b'\n') || sender.blocking_send(Ok(line)).is_err()
            {
                return;
            }
        }
    });
    receiver
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str, key: &str) -> Result<Plan, String> {
        let words = words::split(line.as_bytes()).unwrap();
        let preset = Vec::from_iter((!key.is_empty()).then(|| key.into()));
        match read_watch(&words, &preset) {
            Ok(plan) => plan.map_err(str::to_owned),
            Err(failure) => Err(failure.to_string()),
        }
    }

    #[test]
    fn keys_flags_and_command_in_any_order() {
        let plan = read("foo --rev 3 bar --prev-kv -- echo --rev x", "").unwrap();
        assert_eq!(
            (&plan.request.key[..], &plan.request.range_end[..]),
            (&b"foo"[..], &b"bar"[..])
        );
        assert_eq!(plan.request.start_revision, 3);
        assert!(plan.request.prev_kv && !plan.request.progress_notify);
        assert_eq!(plan.command, [&b"echo"[..], b"--rev", b"x"]);
        let plan = read("'' --prefix", "").unwrap();
        assert_eq!((&plan.request.key[..], &plan.request.range_end[..]), (&b"\0"[..], &b"\0"[..]));
        let plan = read("-- echo", "env").unwrap();
        assert_eq!(&plan.request.key[..], b"env");
    }

    #[test]
    fn invalid_watch_lines_are_rejected() {
        for (line, key, message) in [
            ("--rev 1", "", BAD_COUNT),
            ("foo --", "", BAD_SEPARATOR),
            ("foo", "env", BAD_ENVIRONMENT),
            ("-- echo", "", BAD_COUNT),
            ("foo bar --prefix", "", "`range_end` and `--prefix` are mutually exclusive"),
            ("--nope", "", "unknown flag: --nope"),
        ] {
            assert_eq!(read(line, key).err().as_deref(), Some(message), "{line}");
        }
    }
}
