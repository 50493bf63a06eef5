//! `lock`: holds a lock until the process is interrupted, or while a command runs.

use std::time::Duration;

use api::etcdserverpb::LeaseTimeToLiveRequest;
use client::{client::Client, error::Error, kv, mutex::Mutex, session::Session as LeaseSession};
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use logging::{Notice, Severity};
use printer::Output;

use crate::{
    hint,
    process::{self, Interrupt, os},
    session::Session,
};

pub(crate) static COMMAND: Command = Command::new(
    "lock <lockname> [exec-command arg1 arg2 ...]",
    "Acquires a named lock, and holds it until interrupted or until the given command exits",
    run,
)
.example("  etcdctl lock deploy echo \"I hold the lock\"")
.group(Group::Concurrency)
.takes_command_line()
.flags(&[Flag::new(
    "ttl",
    Kind::Int,
    "TTL of the session in seconds; the lock is released if its holder is unreachable for \
     this long",
)
.default("10")]);

fn run(invocation: &Invocation) -> Outcome {
    let [name, command @ ..] = invocation.args.as_slice() else {
        let text = "lock takes a lock name argument and an optional command to execute";
        return Err(Failure::bad_args(text));
    };
    let name = String::from_utf8_lossy(name);
    let session = Session::open(invocation)?;
    let client = session.client()?;
    let ttl = session.flags.int("ttl");
    session.run(hold(&session, &client, &name, ttl, command))
}

async fn hold(
    session: &Session,
    client: &Client,
    name: &str,
    ttl: i64,
    command: &[Vec<u8>],
) -> Outcome {
    let ttl = match ttl {
        ..=0 => {
            let text = "WithTTL(): TTL should be > 0, preserving current TTL";
            Notice::new(Severity::Warn, text).plain("current-session-ttl", 60).print_json();
            client::session::DEFAULT_TTL
        }
        ttl => ttl,
    };
    let lease = LeaseSession::new(client, ttl).await?;
    let interrupt = Interrupt::catch()?;
    let mut mutex = Mutex::new(&lease, name);
    let locked = tokio::select! {
        locked = mutex.lock() => locked,
        () = lost(&lease) => Err(Error::Recipe("mutex: session is expired")),
        () = interrupt.wait() => Err(Error::Canceled),
    };
    if let Err(error) = locked {
        if error == Error::Canceled {
            // If this fails, the waiter's key is deleted when the lease expires.
            let _ = mutex.unlock().await;
        }
        return Err(error.into());
    }
    if !command.is_empty() {
        let environment = [
            ("ETCD_LOCK_KEY", os(mutex.key().as_bytes())),
            ("ETCD_LOCK_REV", mutex.header().revision.to_string().into()),
        ];
        let mut child = std::pin::pin!(process::run(command, &environment));
        let result = tokio::select! {
            result = &mut child => result,
            () = lease.done() => {
                hint::print(
                    "the session has ended, so the command may be running without the lock; raise \
                     --ttl to outlast longer outages",
                );
                child.await
            }
        };
        let unlocked = mutex.unlock().await;
        result?;
        return Ok(unlocked?);
    }
    let found = client.range(kv::get(mutex.key().to_owned())).await?;
    if found.kvs.is_empty() {
        return Err(Failure::error("lock lost on init"));
    }
    session.print(&Output::Get(&found))?;
    tokio::select! {
        () = interrupt.wait() => Ok(mutex.unlock().await?),
        () = lease.done() => Err(Failure::error("session expired")),
    }
}

/// Waits until the cluster says that the session's lease is gone. Failed renewals do not prove
/// that, because a new leader extends every lease.
pub(super) async fn lost(lease: &LeaseSession) {
    lease.done().await;
    loop {
        let request = LeaseTimeToLiveRequest { id: lease.lease(), keys: false };
        match lease.client().lease_time_to_live(request).await {
            Ok(response) if response.granted_ttl == 0 => return,
            _ => tokio::time::sleep(Duration::from_secs(1)).await,
        }
    }
}
