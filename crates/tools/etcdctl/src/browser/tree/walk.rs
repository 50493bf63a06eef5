//! `tree`: shows a prefix and everything below it.

use std::io::Write;

use go_flags::{
    Command, Group,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use key_view::{
    children::{Below, Child, Children, prefix_of},
    decode::paint::Screen,
    keyspace::{Read, count},
};

use super::{
    ls::{REV, keys_text},
    nothing_at,
};
use crate::browser;

const MAX_DEPTH: usize = 64;

pub(crate) static COMMAND: Command = Command::new(
    "tree [options] [prefix]",
    "Shows the keys under a prefix as a tree",
    browser::run,
)
.long(
    "Shows the keys under a prefix as a tree, treating keys as paths separated by \
             '/'. Values are not\nread.\n\nWith --depth, each prefix at the last level is \
             shown with the number of keys under it.",
)
.example("  etcdctl tree /")
.group(Group::Own)
.flags(crate::source::with_source![
    Flag::new("depth", Kind::Uint, "number of levels to show (0 means all)").short('L'),
    REV
]);

/// Converts `--depth` to a number of levels. 0 means the maximum.
pub(crate) fn depth(flag: u64) -> usize {
    match usize::try_from(flag) {
        Ok(depth @ 1..MAX_DEPTH) => depth,
        _ => MAX_DEPTH,
    }
}

/// The remaining children of one level, with one child of lookahead.
struct Level<'a, R> {
    children: Children<'a, R>,
    next: Option<(Child, Below)>,
}

impl<'a, R: Read> Level<'a, R> {
    async fn open(children: Children<'a, R>) -> Result<Level<'a, R>, Failure> {
        let mut level = Level { children, next: None };
        level.advance().await?;
        Ok(level)
    }

    async fn advance(&mut self) -> Outcome {
        self.next = self.children.next().await?.map(|child| (child, self.children.take_below()));
        Ok(())
    }

    async fn take(&mut self) -> Result<Option<(Child, Below)>, Failure> {
        let Some(child) = self.next.take() else { return Ok(None) };
        self.advance().await?;
        Ok(Some(child))
    }
}

/// Prints the tree below `path`, as of one revision.
pub(crate) async fn tree<'a, R: Read>(
    reader: &'a R,
    path: &[u8],
    depth: usize,
    screen: Screen,
    out: &mut dyn Write,
) -> Outcome {
    let prefix = prefix_of(path);
    let sized = |children: Children<'a, R>| match depth {
        MAX_DEPTH => children.all(),
        _ => children,
    };
    let level = Level::open(sized(Children::new(reader, &prefix, 0))).await?;
    if level.next.is_none() && !path.is_empty() {
        return Err(nothing_at(path));
    }
    let revision = level.children.revision();
    if !prefix.is_empty() {
        out.write_all(&screen.prefix(&prefix))?;
        out.write_all(b"\n")?;
    }
    let mut prefixes = 0_u64;
    let mut keys = 0_u64;
    let mut levels = vec![level];
    while let Some(level) = levels.last_mut() {
        let Some((child, read)) = level.take().await? else {
            levels.pop();
            continue;
        };
        let below = level.children.prefix.to_vec();
        let bars = bars(&levels);
        out.write_all(screen.paint.faint(&bars).as_bytes())?;
        match child {
            Child::Key { name, .. } => {
                keys += 1;
                let name = if name.is_empty() { b".".to_vec() } else { name };
                out.write_all(&screen.key(&name))?;
            }
            Child::Prefix(name) => {
                prefixes += 1;
                out.write_all(&screen.prefix(&name))?;
                let below = [below, name].concat();
                if levels.len() < depth {
                    let children = sized(Children::after(reader, &below, revision, read));
                    levels.push(Level::open(children).await?);
                } else {
                    let count = match read.count() {
                        Some(count) => count,
                        None => count(reader, &below, revision).await?,
                    };
                    let count = screen.paint.faint(&format!(" ({})", keys_text(count)));
                    out.write_all(count.as_bytes())?;
                }
            }
        }
        out.write_all(b"\n")?;
    }
    let prefixes = match prefixes {
        1 => "1 prefix".to_owned(),
        prefixes => format!("{prefixes} prefixes"),
    };
    let keys = keys_text(i64::try_from(keys).unwrap_or(i64::MAX));
    Ok(writeln!(out, "\n{prefixes}, {keys} shown")?)
}

/// Returns the line drawing before a name, with a bar for each level that has more children.
fn bars<R>(levels: &[Level<'_, R>]) -> String {
    let (last, above) = levels.split_last().expect("a name belongs to a level");
    let mut bars: String =
        above.iter().map(|level| if level.next.is_some() { "│   " } else { "    " }).collect();
    bars.push_str(if last.next.is_some() { "├── " } else { "└── " });
    bars
}
