//! The differential test of permissions, which sends the same random role changes and user requests
//! to two servers.
//!
//! Permissions are checked when an entry is applied, so a member that decides differently from the
//! others ends up with different data. [`draw::Generator`] grants, lowers and revokes permissions,
//! including many with the same start key, and requests ranges of every shape. [`roles`] runs some
//! such roles on one server, for a comparison with recorded results of etcd.

pub mod draw;
pub mod roles;
mod side;

use std::{collections::BTreeMap, fmt};

use anyhow::{Context, Result, bail};

use self::{draw::Generator, side::Side};
use crate::member::{Binary, Member};

const ARGUMENTS: [&str; 2] = ["--unsafe-no-fsync", "--bcrypt-cost=4"];
/// How many new processes of etcd 3.5 must repeat a response before it counts as a difference.
const CONFIRMATIONS: usize = 2;

/// The coverage of a run, and the difference that it found.
#[derive(Debug, Default)]
pub struct Summary {
    /// For each method, the number of calls and of those that were denied.
    pub calls: BTreeMap<&'static str, (usize, usize)>,
    /// The largest number of permissions in one role.
    pub permissions: usize,
    /// The first difference, with the call and both responses. The run stops there.
    pub difference: Option<String>,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:>7} {:>7}  call", "sent", "denied")?;
        for (method, (all, denied)) in &self.calls {
            writeln!(f, "{all:>7} {denied:>7}  {method}")?;
        }
        write!(f, "{:>7}          permissions in the largest role", self.permissions)
    }
}

/// Starts both servers, and sends them `calls` calls that are drawn from `seed`.
///
/// On a busy machine, etcd 3.5 occasionally denies a permission that it grants in other runs of the
/// same calls. So if `right` is etcd 3.5 and differs, all calls are replayed on a new etcd process,
/// which replaces it. `left` never gets a second attempt.
pub async fn run(left: &Binary, right: &Binary, seed: u64, calls: usize) -> Result<Summary> {
    let mut a = Member::start(left, &ARGUMENTS).await?;
    let mut b = Member::start(right, &ARGUMENTS).await?;
    let outcome = compare(&a, &mut b, seed, calls).await;
    let crashes = [&mut a, &mut b].into_iter().filter_map(Member::take_crash);
    match crashes.reduce(|one, other| format!("{one}\n{other}")) {
        None => outcome,
        Some(crashes) => bail!("{crashes}\n{outcome:?}"),
    }
}

async fn compare(ours: &Member, theirs: &mut Member, seed: u64, calls: usize) -> Result<Summary> {
    let mut a = Side::new(ours).await?;
    let mut b = Side::new(theirs).await?;
    let reference = theirs.binary.clone();
    let releases = [ours.binary.patch_release(), reference.patch_release()];
    let mut generator = Generator::new(seed, &releases);
    let confirmations = if reference.release() == (3, 5) { CONFIRMATIONS } else { 0 };
    let mut summary = Summary::default();
    let mut sent = Vec::new();
    for number in 0..calls {
        let call = generator.next_call();
        sent.push(call.clone());
        let (left, right) = tokio::join!(a.send(&call), b.send(&call));
        let at = || format!("seed {seed}, call {number}: {call}");
        let left = left.with_context(at)?;
        let mut right = right.with_context(at)?;
        for _ in 0..confirmations {
            if left == right {
                break;
            }
            println!("{}\n  a: {left}\n  b: {right}\nreplaying all calls on a new etcd", at());
            *theirs = Member::start(&reference, &ARGUMENTS).await?;
            b = Side::new(theirs).await?;
            for call in &sent {
                right = b.send(call).await.with_context(at)?;
            }
        }
        if left != right {
            summary.difference = Some(format!("{}\n  a: {left}\n  b: {right}", at()));
            break;
        }
        let (all, denied) = summary.calls.entry(call.method).or_default();
        *all += 1;
        *denied += usize::from(left.contains("permission denied"));
        summary.permissions = summary.permissions.max(generator.largest_role());
    }
    Ok(summary)
}
