//! Generates `docs/reference/commands.md` from the `--help` output of the binary.

use std::os::unix::process::CommandExt as _;

use crate::process::oxetcd;

const UPDATE: &str = "UPDATE=1 cargo test -p oxetcd --test binary reference";

const INTRODUCTION: &str = "\
# Commands

This page contains the help of every command of `etcdctl`, `etcdutl` and the proxies. The server's flags
are in [Server flags](flags.md). All of these programs are in the `oxetcd` binary, which selects one by
the name that it is called with or by its first argument: `oxetcd ctl` is `etcdctl`, and `oxetcd utl` is
`etcdutl`.

A global flag of `etcdctl` can also be set with an environment variable: `--dial-timeout` is
`ETCDCTL_DIAL_TIMEOUT`. Global flags are listed once for each program, under `etcdctl options` and
`etcdutl`.
";

/// A program: the title of its section, the words that start it, and the value of `ETCDCTL_API`.
type Program = (&'static str, &'static str, Option<&'static str>);

const PROGRAMS: [Program; 5] = [
    ("etcdctl", "etcdctl", None),
    ("etcdutl", "etcdutl", None),
    ("etcd gateway", "etcd gateway", None),
    ("etcd grpc-proxy", "etcd grpc-proxy", None),
    ("etcdctl for the v2 API", "etcdctl", Some("2")),
];

pub(crate) fn output(words: &str, api: Option<&str>) -> String {
    let mut words_left = words.split(' ');
    let mut command = oxetcd();
    command.arg0(words_left.next().expect("a program")).args(words_left).env_clear();
    let output =
        command.envs(api.map(|api| ("ETCDCTL_API", api))).output().expect("the binary starts");
    assert!(output.status.success() && !output.stdout.is_empty(), "{words}: {output:?}");
    String::from_utf8(output.stdout).expect("help is UTF-8")
}

/// Returns the subcommands that a help text lists under a heading such as `Available Commands:`.
pub(crate) fn subcommands(help: &str) -> Vec<&str> {
    let usage = help.find("Usage:").or(help.find("USAGE:")).expect("help has a usage");
    let lists = help[usage..].split("\n\n").filter_map(|paragraph| {
        let (heading, list) = paragraph.split_once('\n')?;
        let is_list = heading.to_lowercase().contains("commands") && list.starts_with("  ");
        (is_list && !heading.starts_with([' ', '#'])).then_some(list)
    });
    let names = lists.flat_map(str::lines).filter_map(|line| line.split_whitespace().next());
    let mut names: Vec<_> = names.map(|name| name.trim_end_matches(',')).collect();
    names.retain(|name| *name != "help");
    names.sort_unstable();
    names
}

/// Formats a help text as a code block, without the parts that every command repeats.
fn block(help: &str, words: &str) -> String {
    let text = help.split("\n\nGlobal Flags:").next().unwrap_or(help);
    let text = text.trim_start_matches(&format!("NAME:\n   {words} - "));
    let is_about_help = |line: &str| {
        let starts = ["Use \"", "-h, --help ", "--help, -h "];
        starts.iter().any(|start| line.trim_start().starts_with(start))
    };
    let lines = text.lines().filter(|line| !is_about_help(line));
    let text = lines.map(str::trim_end).collect::<Vec<_>>().join("\n");
    let paragraphs = text.trim_end().split("\n\n");
    let mut kept: Vec<_> = paragraphs.filter(|paragraph| !is_repeated(paragraph, words)).collect();
    if text.starts_with("Alias of ") {
        kept.truncate(1);
    }
    format!("\n```text\n{}\n```\n", kept.join("\n\n"))
}

/// Returns whether a paragraph of a command's help only repeats its heading or the next sections.
fn is_repeated(paragraph: &str, words: &str) -> bool {
    match paragraph.split_once('\n') {
        Some(("Available Commands:" | "COMMANDS:", _)) => words.contains(' '),
        Some(("Usage:" | "USAGE:", usage)) => matches!(
            usage.trim().strip_prefix(words),
            Some(
                "" | " [flags]"
                    | " [command]"
                    | " [command options]"
                    | " command [command options] [arguments...]"
            )
        ),
        None => matches!(paragraph, "Flags:" | "OPTIONS:"),
        _ => false,
    }
}

/// Appends the help of a command and of all its subcommands.
fn describe(page: &mut String, words: &str, api: Option<&str>) {
    let help = match words {
        "etcdctl options" => output(words, api),
        _ => output(&format!("{words} --help"), api),
    };
    *page += &block(&help, words);
    if words == "etcdctl options" {
        return;
    }
    for name in subcommands(&help) {
        let words = format!("{words} {name}");
        assert!(words.split(' ').count() < 6, "{words}: the help repeats itself");
        let prefix = api.map(|api| format!("ETCDCTL_API={api} ")).unwrap_or_default();
        *page += &format!("\n### `{prefix}{words}`\n");
        describe(page, &words, api);
    }
}

#[test]
fn the_command_reference_is_up_to_date() {
    let mut page = format!("{INTRODUCTION}\n");
    for (title, ..) in PROGRAMS {
        page += &format!("- [{title}](#{})\n", title.to_lowercase().replace(' ', "-"));
    }
    page += &format!("\n<!-- Generated from --help. To update: {UPDATE} -->\n");
    for (title, words, api) in PROGRAMS {
        page += &format!("\n## {title}\n");
        describe(&mut page, words, api);
    }
    // A change in the layout of the help must not silently drop commands from the page.
    for command in [
        "etcdctl member add",
        "etcdctl backup status",
        "etcdutl snapshot restore",
        "etcd grpc-proxy start",
        "ETCDCTL_API=2 etcdctl role grant",
    ] {
        assert!(page.contains(&format!("### `{command}`")), "{command} is missing");
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/commands.md");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &page).expect("the page is written");
    }
    let written = std::fs::read_to_string(path).unwrap_or_default();
    assert!(written == page, "docs/reference/commands.md is stale: run {UPDATE}");
}
