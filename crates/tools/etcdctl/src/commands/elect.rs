//! `elect`: campaigns in a leader election, or observes one.

use client::{
    client::Client,
    election::{self, Election},
    error::Error,
    kv,
    session::{DEFAULT_TTL, Session as LeaseSession},
};
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use printer::Output;
use tokio::sync::mpsc;

use crate::{process::Interrupt, session::Session};

pub(crate) static COMMAND: Command = Command::new(
    "elect <election-name> [proposal]",
    "Campaigns in a leader election, or observes one",
    run,
)
.example("  etcdctl elect scheduler host-1")
.group(Group::Concurrency)
.flags(&[Flag::new(
    "listen",
    Kind::Bool,
    "observe the election and print each leader, without campaigning",
)
.short('l')]);

fn run(invocation: &Invocation) -> Outcome {
    let listen = invocation.flags.bool("listen");
    let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    match (invocation.args.as_slice(), listen) {
        ([name], true) => {
            let session = Session::open(invocation)?;
            let client = session.client()?;
            session.run(observe(&session, &client, &text(name)))
        }
        ([name, proposal], false) => {
            let session = Session::open(invocation)?;
            let client = session.client()?;
            session.run(campaign(&session, &client, &text(name), &text(proposal)))
        }
        ([_], false) => Err(Failure::bad_args("no proposal argument but -l not set")),
        ([_, _], true) => Err(Failure::bad_args("proposal given but -l is set")),
        _ => Err(Failure::bad_args(
            "elect takes one election name argument and an optional proposal argument",
        )),
    }
}

/// Prints each new leader until the process is interrupted.
async fn observe(session: &Session, client: &Client, name: &str) -> Outcome {
    let interrupt = Interrupt::catch()?;
    let (leaders, mut received) = mpsc::channel(1);
    let watching = election::observe(client, name, leaders);
    tokio::pin!(watching);
    let mut watched = false;
    loop {
        tokio::select! {
            () = interrupt.wait() => return Ok(()),
            leader = received.recv() => match leader {
                Some(leader) => session.print(&Output::Get(&leader))?,
                None => return Err(Failure::error("elect: observer lost")),
            },
            () = &mut watching, if !watched => watched = true,
        }
    }
}

/// Campaigns, and then remains the leader until the process is interrupted.
async fn campaign(session: &Session, client: &Client, name: &str, value: &str) -> Outcome {
    let lease = LeaseSession::new(client, DEFAULT_TTL).await?;
    let interrupt = Interrupt::catch()?;
    let mut election = Election::new(&lease, name);
    let elected = tokio::select! {
        elected = election.campaign(value) => elected,
        () = super::lock::lost(&lease) => Err(Error::Recipe("election: not leader")),
        () = interrupt.wait() => Err(Error::Canceled),
    };
    if let Err(error) = elected {
        if error == Error::Canceled {
            // If this fails, the candidate's key is deleted when the lease expires.
            let _ = election.resign().await;
        }
        return Err(error.into());
    }
    let found = client.range(kv::get(election.key().to_owned())).await?;
    session.print(&Output::Get(&found))?;
    tokio::select! {
        () = interrupt.wait() => Ok(election.resign().await?),
        () = lease.done() => Err(Failure::error("elect: session expired")),
    }
}
