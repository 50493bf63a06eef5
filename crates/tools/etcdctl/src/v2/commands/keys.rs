//! The v2 commands that read, write and watch keys and directories.

use std::{
    ffi::OsStr,
    io::Read,
    os::unix::ffi::OsStrExt,
    process::{Command, Stdio},
};

use super::show;
use crate::v2::{
    Context,
    cluster::Cluster,
    error::{Code, Error, Exit, Outcome},
    keys::{self, Condition, Node, Response, Set},
    print_line,
    settings::cluster,
};

fn server_error(error: Error) -> Exit {
    Exit::error(Code::Server, &error)
}

/// Returns the client and the required key argument.
fn cluster_and_key(context: &Context) -> Result<(Cluster, Vec<u8>), Exit> {
    let cluster = cluster(context)?;
    match context.args.first() {
        Some(key) => Ok((cluster, key.clone())),
        None => Err(Exit::missing("key required")),
    }
}

/// Returns the second argument, or else all of standard input.
fn value(context: &Context) -> Result<Vec<u8>, Exit> {
    if let Some(value) = context.args.get(1) {
        return Ok(value.clone());
    }
    let mut value = Vec::new();
    let read = std::io::stdin().read_to_end(&mut value);
    match read {
        Ok(_) if !value.is_empty() => Ok(value),
        _ => Err(Exit::missing("value required")),
    }
}

pub(crate) fn mk(context: &Context) -> Outcome {
    let (cluster, key) = cluster_and_key(context)?;
    let value = value(context)?;
    let ttl = context.flags.int("ttl");
    let response = if context.flags.bool("in-order") {
        keys::create_in_order(&cluster, &key, value, ttl)
    } else {
        let condition = Condition { exists: "false", ..Condition::default() };
        keys::set(&cluster, &key, &Set { value, ttl, condition, dir: false })
    };
    show(context, &response.map_err(server_error)?)
}

pub(crate) fn set(context: &Context) -> Outcome {
    let condition = Condition {
        exists: "",
        value: context.flags.text("swap-with-value").to_owned(),
        index: context.flags.int("swap-with-index").cast_unsigned(),
    };
    put(context, condition)
}

pub(crate) fn update(context: &Context) -> Outcome {
    put(context, Condition { exists: "true", ..Condition::default() })
}

fn put(context: &Context, condition: Condition) -> Outcome {
    let (cluster, key) = cluster_and_key(context)?;
    let value = value(context)?;
    let ttl = context.flags.int("ttl");
    let response = keys::set(&cluster, &key, &Set { value, ttl, condition, dir: false });
    show(context, &response.map_err(server_error)?)
}

pub(crate) fn mkdir(context: &Context) -> Outcome {
    put_dir(context, "false")
}

pub(crate) fn setdir(context: &Context) -> Outcome {
    put_dir(context, "")
}

pub(crate) fn updatedir(context: &Context) -> Outcome {
    put_dir(context, "true")
}

fn put_dir(context: &Context, exists: &'static str) -> Outcome {
    let (cluster, key) = cluster_and_key(context)?;
    let condition = Condition { exists, ..Condition::default() };
    let set = Set { dir: true, ttl: context.flags.int("ttl"), condition, value: Vec::new() };
    let response = keys::set(&cluster, &key, &set).map_err(server_error)?;
    match context.flags.text("output") {
        "simple" => Ok(()),
        _ => show(context, &response),
    }
}

pub(crate) fn rm(context: &Context) -> Outcome {
    let (cluster, key) = cluster_and_key(context)?;
    let flags = &context.flags;
    let condition = Condition {
        exists: "",
        value: flags.text("with-value").to_owned(),
        index: flags.int("with-index").cast_unsigned(),
    };
    let dir = flags.bool("dir");
    let recursive = flags.bool("recursive");
    removed(context, keys::delete(&cluster, &key, dir, recursive, &condition))
}

pub(crate) fn rmdir(context: &Context) -> Outcome {
    let (cluster, key) = cluster_and_key(context)?;
    removed(context, keys::delete(&cluster, &key, true, false, &Condition::default()))
}

fn removed(context: &Context, response: Result<Response, Error>) -> Outcome {
    let response = response.map_err(server_error)?;
    if response.node().dir && context.flags.text("output") == "simple" {
        return Ok(());
    }
    show(context, &response)
}

pub(crate) fn get(context: &Context) -> Outcome {
    let (cluster, key) = cluster_and_key(context)?;
    let how = [false, context.flags.bool("sort"), context.flags.bool("quorum")];
    let response = keys::get(&cluster, &key, how).map_err(server_error)?;
    if response.node().dir {
        return Err(Exit::line(format_args!("{}: is a directory", response.node().key)));
    }
    show(context, &response)
}

pub(crate) fn ls(context: &Context) -> Outcome {
    let cluster = cluster(context)?;
    let key = context.args.first().map_or(&b"/"[..], Vec::as_slice);
    let flags = &context.flags;
    let how = [flags.bool("recursive"), flags.bool("sort"), flags.bool("quorum")];
    let response = keys::get(&cluster, key, how).map_err(server_error)?;
    if context.flags.text("output") != "simple" {
        return show(context, &response);
    }
    let node = response.node();
    let mut out = String::new();
    if !node.dir {
        out = format!("{}\n", node.key);
    }
    node.nodes().iter().for_each(|node| list(&mut out, node, flags.bool("p")));
    match out.strip_suffix('\n') {
        Some(out) => print_line(out),
        None => Ok(()),
    }
}

fn list(out: &mut String, node: &Node, mark: bool) {
    out.push_str(&node.key);
    out.push_str(if mark && node.dir { "/\n" } else { "\n" });
    node.nodes().iter().for_each(|node| list(out, node, mark));
}

pub(crate) fn watch(context: &Context) -> Outcome {
    let (cluster, key) = cluster_and_key(context)?;
    for response in changes(context, &cluster, &key) {
        let response = response?;
        if response.node().dir {
            continue;
        }
        if context.flags.bool("recursive") {
            print_line(format!("[{}] {}", response.action, response.node().key))?;
        }
        show(context, &response)?;
        if !context.flags.bool("forever") {
            break;
        }
    }
    Ok(())
}

pub(crate) fn exec_watch(context: &Context) -> Outcome {
    let cluster = cluster(context)?;
    let args = &context.args;
    if args.len() < 2 {
        return Err(Exit::missing("key and command to exec required"));
    }
    // The documented form is `KEY -- COMMAND`. Without the dashes, the key comes last.
    let (key, command) = match context.before_dash {
        Some(1) => (&args[0], &args[1..]),
        _ => args.split_last().expect("there are two arguments"),
    };
    for response in changes(context, &cluster, key) {
        let response = response?;
        if response.node().dir {
            eprintln!("Ignored dir {} change", response.node().key);
            continue;
        }
        start(command, &response)?;
    }
    Ok(())
}

/// Returns the endless sequence of changes to a key. From now on, SIGINT exits with code 0.
fn changes(
    context: &Context,
    cluster: &Cluster,
    key: &[u8],
) -> impl Iterator<Item = Result<Response, Exit>> {
    let recursive = context.flags.bool("recursive");
    let after = context.flags.int("after-index").cast_unsigned();
    let mut index = if after > 0 { after.wrapping_add(1) } else { 0 };
    cluster.transport.exit_on_interrupt();
    std::iter::repeat_with(move || {
        let response = keys::wait(cluster, key, index, recursive).map_err(server_error)?;
        index = response.node().modified_index.wrapping_add(1);
        Ok(response)
    })
}

/// Starts a program without waiting for it.
fn start(words: &[Vec<u8>], response: &Response) -> Outcome {
    let (program, arguments) = words.split_first().expect("there is a command");
    let program = OsStr::from_bytes(program);
    let node = response.node();
    let mut command = Command::new(program);
    command.args(arguments.iter().map(|word| OsStr::from_bytes(word))).stdin(Stdio::null());
    command.env("ETCD_WATCH_ACTION", &response.action);
    command.env("ETCD_WATCH_MODIFIED_INDEX", node.modified_index.to_string());
    command.env("ETCD_WATCH_KEY", &node.key);
    command.env("ETCD_WATCH_VALUE", &node.value);
    match command.spawn() {
        Ok(mut child) => {
            // Reap the child when it exits, and ignore its status.
            std::thread::spawn(move || child.wait());
            Ok(())
        }
        Err(error) => Err(Exit::new(1, go_text::error::start(program, &error))),
    }
}
