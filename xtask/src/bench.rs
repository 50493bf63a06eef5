//! `bench`: regenerates the performance page. The output of each section's command replaces a
//! marked region, together with the command and the hashes of the binaries that it measured.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Stdio,
};

use anyhow::{Context, Result, ensure};

use crate::{
    peers,
    shell::{build_oxetcd, capture, command, root, run as sh},
};

const PAGE: &str = "docs/reference/performance.md";
const CHART: &str = "docs/reference/performance.svg";
const END: &str = "<!-- end -->";
/// The section that has the chart, and the one that takes the options if no section is named.
const HEADLINE: &str = "kubernetes";
const WORKLOADS: &str = "workloads";

const COMPARE: &str = r#""$OXETCD" bench compare --oxetcd "$OXETCD" --etcd "$ETCD""#;
const CAPACITY: &str = r#""$OXETCD" bench capacity --oxetcd "$OXETCD" --etcd "$ETCD""#;

/// A name, a shell command, and its default options.
type Section = (&'static str, &'static str, &'static [&'static str]);

const SECTIONS: [Section; 11] = [
    (HEADLINE, COMPARE, &["--workloads=kubernetes-200", "--rounds=2"]),
    ("floor", r#"cargo run --release -p floor -- --oxetcd "$OXETCD" --etcd "$ETCD""#, &[]),
    ("bytes", r#"tests/performance/disk_bytes.py --oxetcd "$OXETCD" --etcd "$ETCD""#, &[]),
    ("reversible", r#"tests/performance/reversible_cost.py --oxetcd "$OXETCD""#, &[]),
    ("capacity", CAPACITY, &[]),
    ("large-cluster", CAPACITY, &["--nodes=100000"]),
    ("control-plane", r#"tests/kubernetes/load.sh "$OXETCD" "$ETCD" "$(.ci/tools)""#, &[]),
    ("compaction", COMPARE, &["--workloads=put-while-compaction", "--rounds=1", "--duration=15s"]),
    (
        WORKLOADS,
        COMPARE,
        &[
            "--workloads=cluster-put-100k,tls-put-100k,tls-range-l-100,list-10k,watch-1000",
            "--rounds=1",
            "--duration=3s",
            "--warmup=0s",
        ],
    ),
    (
        "greedy",
        r#""$OXETCD" bench isolation --oxetcd "$OXETCD" --etcd "$ETCD""#,
        &["--tables=latency"],
    ),
    (
        "scale",
        r#""$OXETCD" bench scale --oxetcd "$OXETCD" --etcd "$ETCD""#,
        &["--duration=0", "--keys=1000000,10000000", "--etcd-max-keys=1000000"],
    ),
];

/// Measures the sections that `arguments` name before any option, or all. A failed section does not
/// stop the others.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let (names, options) =
        arguments.split_at(arguments.iter().take_while(|word| !word.starts_with('-')).count());
    let find = |name: &String| {
        let known = SECTIONS.map(|(name, ..)| name).join(", ");
        let section = SECTIONS.into_iter().find(|section| section.0 == name);
        section.with_context(|| format!("unknown section {name:?}: expected one of {known}"))
    };
    let sections = match (names, options) {
        ([], []) => SECTIONS.to_vec(),
        ([], _) => vec![find(&WORKLOADS.to_owned())?],
        _ => names.iter().map(find).collect::<Result<_>>()?,
    };
    let given = |name| env::var_os(name).map(|path| Ok(std::path::absolute(path)?));
    let etcd = given("REAL_ETCD").unwrap_or_else(peers::etcd_35)?;
    let oxetcd = given("OXETCD_BIN").unwrap_or_else(build)?;
    let stamp = stamp_of(&oxetcd, &etcd)?;
    let mut failed = Vec::new();
    for section @ (name, ..) in sections {
        match measure(section, options, &oxetcd, &etcd) {
            Ok(text) => {
                ensure!(stamp_of(&oxetcd, &etcd)? == stamp, "a binary changed during {name}");
                store(name, &format!("{text}\n\n{stamp}"))?;
            }
            Err(error) => {
                eprintln!("{name}: {error:#}");
                failed.push(name);
            }
        }
    }
    let page = fs::read_to_string(root().join(PAGE))?;
    for (name, ..) in SECTIONS {
        if !page[region(&page, name)?].contains(&stamp) {
            eprintln!("warning: the section {name} has not been measured with these binaries");
        }
    }
    ensure!(failed.is_empty(), "these sections failed and are unchanged: {}", failed.join(" "));
    Ok(())
}

/// Builds oxetcd with whole-program optimization, like the files of a release.
fn build() -> Result<PathBuf> {
    build_oxetcd("published")
}

/// Returns the sentence that identifies both binaries.
fn stamp_of(oxetcd: &Path, etcd: &Path) -> Result<String> {
    let hash = |path| capture(command("sha256sum").arg(path));
    let ours = hash(oxetcd)?;
    let theirs = hash(etcd)?;
    let version = capture(command(etcd).arg("--version"))?;
    let version = version.split_whitespace().nth(2).context("etcd did not print its version")?;
    Ok(format!("Measured with oxetcd `{ours:.12}` and etcd {version} `{theirs:.12}`."))
}

/// Returns the command of a section, in which `options` replace the defaults of the same name.
fn command_line((_, program, defaults): Section, options: &[String]) -> String {
    let is_kept = |default: &&str| {
        options.iter().all(|option| option.split('=').next() != default.split('=').next())
    };
    let words = defaults.iter().copied().filter(is_kept).chain(options.iter().map(String::as_str));
    words.fold(program.to_owned(), |line, word| {
        if word.chars().all(|c| c.is_ascii_alphanumeric() || "-=,./".contains(c)) {
            format!("{line} {word}")
        } else {
            format!("{line} '{}'", word.replace('\'', r"'\''"))
        }
    })
}

/// Runs the command of a section and returns Markdown. Its raw output stays in `target/bench`.
fn measure(section: Section, options: &[String], oxetcd: &Path, etcd: &Path) -> Result<String> {
    let (name, program, _) = section;
    let line = command_line(section, options);
    let dir = root().join("target/bench");
    fs::create_dir_all(&dir)?;
    let output = dir.join(format!("{name}.txt"));
    let json = dir.join(format!("{name}.json"));
    let mut shell = command("sh");
    shell
        .env("OXETCD", oxetcd)
        .env("ETCD", etcd)
        .stdin(Stdio::null())
        .stdout(fs::File::create(&output)?);
    shell.args(["-c", &format!(r#"exec {line} "$@""#), "sh"]);
    if program == COMPARE {
        shell.arg("--json").arg(&json);
    }
    sh(&mut shell).with_context(|| format!("the output is in {}", output.display()))?;
    let mut text = fs::read_to_string(output)?;
    if program == COMPARE {
        capture(command(oxetcd).args(["bench", "plot", "--dir=target/plots"]).arg(&json))?;
        let chart = (name == HEADLINE).then(|| format!("--chart={CHART}"));
        text = capture(command(oxetcd).args(["bench", "page", "--out=-"]).args(&chart).arg(&json))?;
        if chart.is_some() {
            text.insert_str(0, "![The costs of oxetcd as a share of etcd's](performance.svg)\n");
        }
    } else if !text.contains("\n|--") {
        text = format!("```text\n{}\n```", text.trim());
    }
    println!("{text}");
    Ok(format!("{}\n\nCommand: `{line}`", text.trim()))
}

/// Replaces a region of the page. The lock lets several sections be measured at the same time.
fn store(name: &str, text: &str) -> Result<()> {
    let path = root().join(PAGE);
    let lock = fs::File::open(&path)?;
    lock.lock()?;
    let mut page = fs::read_to_string(&path)?;
    page.replace_range(region(&page, name)?, &format!("\n\n{text}\n\n"));
    fs::write(path, page).with_context(|| format!("failed to write {PAGE}"))
}

fn region(page: &str, name: &str) -> Result<std::ops::Range<usize>> {
    let mark = format!("<!-- generated by `cargo xtask bench {name}` -->");
    let start = page.find(&mark).with_context(|| format!("{PAGE} lacks {mark}"))? + mark.len();
    let length = page[start..].find(END).with_context(|| format!("{mark} lacks {END}"))?;
    Ok(start..start + length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_section_has_a_region_of_its_own() {
        let page = fs::read_to_string(root().join(PAGE)).expect("the page");
        for (name, ..) in SECTIONS {
            assert!(!page[region(&page, name).expect("a region")].contains("<!--"), "{name}");
        }
        assert_eq!(page.matches(END).count(), SECTIONS.len());
    }

    #[test]
    fn options_replace_defaults_and_are_quoted() {
        let line =
            command_line(("name", "run", &["--a=1", "--b=2"]), &["--a".into(), "it's".into()]);
        assert_eq!(line, r"run --b=2 --a 'it'\''s'");
    }
}
