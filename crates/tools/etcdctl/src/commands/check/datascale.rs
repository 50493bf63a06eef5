//! `check datascale`: measures how much memory a member needs for a data set.

use go_flags::{
    Command, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};

use super::{
    COMPACT, DEFRAG, clients, compact, defragment, delete_keys, load, load_index,
    memory::{Endpoint, resident_memory},
    report_errors, require_empty_prefix,
};
use crate::{
    process::Interrupt,
    session::{Session, print_line},
};

pub(super) static COMMAND: Command = Command::new(
    "datascale [options]",
    "Measures how much memory a member uses to hold a data set",
    run,
)
.long(
    "Writes 10000 (s), 100000 (m), 1000000 (l) or 3000000 (xl) keys of 1 KiB, and reports \
     how much\nthe memory usage of the first endpoint grew.",
)
.flags(&[
    Flag::new(
        "load",
        Kind::Text,
        "size of the workload: s (small), m (medium), l (large) or xl (xLarge)",
    )
    .default("s"),
    Flag::new("prefix", Kind::Text, "prefix of the keys that the test writes")
        .default("/etcdctl-check-datascale/"),
    COMPACT,
    DEFRAG,
]);

/// The numbers of keys and of clients for each `--load`.
const LOADS: [(u64, usize); 4] =
    [(10_000, 50), (100_000, 200), (1_000_000, 500), (3_000_000, 1000)];
/// The size of a key, and of a value, in bytes.
const HALF: usize = 512;

fn run(invocation: &Invocation) -> Outcome {
    let (puts, count) = LOADS[load_index(invocation.flags.text("load"))?];
    let session = Session::open_parallel(invocation)?;
    let prefix = session.flags.text("prefix").to_owned();
    let clients = clients(&session, count)?;
    let client = clients[0].clone();
    let endpoint = Endpoint::new(&session.spec)?;
    let (report, used) = session.run(async {
        require_empty_prefix(&client, &prefix, &format!("etcdctl del --prefix {prefix}")).await?;
        let before = memory(&endpoint, "before").await?;
        print_line(format_args!(
            "Start data scale check for work load [{puts} key-value pairs, {} bytes per \
             key-value, {count} concurrent clients].",
            2 * HALF
        ))?;
        let interrupt = Interrupt::catch()?;
        let load = load::Load {
            prefix: prefix.clone(),
            key_bytes: HALF,
            value_bytes: HALF,
            puts: Some(puts),
            rate: None,
            duration: None,
        };
        let report = load::run(clients, load, interrupt.wait()).await;
        let after = memory(&endpoint, "after").await?;
        let revision = delete_keys(&client, &prefix).await?;
        if session.flags.bool("auto-compact") {
            compact(&client, revision).await?;
        }
        Ok::<_, Failure>((report, after - before))
    })?;
    if session.flags.bool("auto-defrag") {
        defragment(&session)?;
    }
    report_errors(&report)?;
    if !report.errors.is_empty() {
        return Err(Failure::silent(1));
    }
    let megabytes = used / f64::from(1 << 20);
    print_line(format_args!("PASS: Approximate system memory used : {megabytes:.2} MB."))
}

/// Returns the member's resident memory. If it cannot be read, the check fails.
async fn memory(endpoint: &Endpoint, when: &str) -> Result<f64, Failure> {
    match resident_memory(endpoint).await {
        Ok(bytes) => Ok(bytes),
        Err(why) => {
            print_line(why)?;
            print_line(format_args!(
                "FAIL: Could not read process_resident_memory_bytes {when} the put operations."
            ))?;
            Err(Failure::silent(1))
        }
    }
}
