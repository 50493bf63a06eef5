//! Random roles and requests of their users, sent to two servers, every answer compared.
//!
//! Rights are judged when an entry is applied, so a member that judges otherwise than the others has
//! other data. [`draw::Generator`] grants, lowers and revokes permissions, also many with one start,
//! and asks for ranges of every shape; [`roles`] plays a few such roles against one server and
//! compares with what etcd was seen to make of them.

pub mod draw;
pub mod roles;
mod side;

use std::{collections::BTreeMap, fmt};

use anyhow::{Context, Result, bail};

use self::{draw::Generator, side::Side};
use crate::member::{Binary, Kind, Member};

/// What was tried in a run, and where the servers differ.
#[derive(Debug, Default)]
pub struct Summary {
    /// Calls by method, and how many of them were refused for want of a right.
    pub calls: BTreeMap<&'static str, (usize, usize)>,
    /// The most permissions that a role had.
    pub permissions: usize,
    /// Each difference: the call and both answers. The run ends at the first.
    pub difference: Option<String>,
    /// Whether the difference is that a real etcd denied root a permission.
    etcd_denied_root: bool,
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

/// Starts both executables and sends them so many calls, drawn from a seed.
///
/// On a busy machine, etcd 3.5 occasionally denies root a permission, although root has all of them. The run
/// then starts over with new servers, at most twice. Any other difference is final.
pub async fn run(left: &Binary, right: &Binary, seed: u64, calls: usize) -> Result<Summary> {
    for _ in 0..2 {
        let summary = run_once(left, right, seed, calls).await?;
        match &summary.difference {
            Some(difference) if summary.etcd_denied_root => {
                println!("{difference}\netcd denied root a permission; starting over");
            }
            _ => return Ok(summary),
        }
    }
    run_once(left, right, seed, calls).await
}

async fn run_once(left: &Binary, right: &Binary, seed: u64, calls: usize) -> Result<Summary> {
    let arguments = ["--unsafe-no-fsync", "--bcrypt-cost=4"];
    let mut a = Member::start(left, &arguments).await?;
    let mut b = Member::start(right, &arguments).await?;
    let outcome = compare(&a, &b, seed, calls).await;
    let crashes = [&mut a, &mut b].into_iter().filter_map(Member::take_crash);
    match crashes.reduce(|one, other| format!("{one}\n{other}")) {
        None => outcome,
        Some(crashes) => bail!("{crashes}\n{outcome:?}"),
    }
}

async fn compare(left: &Member, right: &Member, seed: u64, calls: usize) -> Result<Summary> {
    let (mut a, mut b) = (Side::new(left).await?, Side::new(right).await?);
    let oldest = left.binary().release().min(right.binary().release());
    let mut generator = Generator::new(seed, oldest >= (3, 7));
    let is_etcd = [left, right].map(|member| member.binary().kind() == Kind::Etcd);
    let mut summary = Summary::default();
    for number in 0..calls {
        let call = generator.next_call();
        let (left, right) = tokio::join!(a.answer(&call), b.answer(&call));
        let at = || format!("seed {seed}, call {number}: {call}");
        let (left, right) = (left.with_context(at)?, right.with_context(at)?);
        if left != right {
            let mut responses = is_etcd.into_iter().zip([&left, &right]);
            summary.etcd_denied_root = call.user == "root"
                && responses.any(|(is_etcd, text)| is_etcd && text.contains("permission denied"));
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
