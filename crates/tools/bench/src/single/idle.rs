//! `idle`: measures the memory and CPU usage of an idle server, before and after light use.

use crate::{
    args::compare::{HostArgs, IdleArgs},
    grpc::{Keep, Method, framed},
    launch::{Program, Server},
    load::{KeySpace, Values},
    report::{
        emit,
        figures::{Better, Figures},
        table,
    },
};
use anyhow::{Context as _, Result};
use api::etcdserverpb::{PutRequest, RangeRequest};
use bytes::Bytes;
use std::time::Duration;

/// The light use writes and reads this many keys once.
const USED_KEYS: u64 = 1000;
const KEY_BYTES: usize = 16;
const VALUE_BYTES: usize = 256;

pub(crate) async fn run(args: &IdleArgs) -> Result<()> {
    let program = Program::new("server", &args.server, &args.host)?;
    let figures = measure(&program, &args.host, args.rest).await?;
    emit(&figures, &table::single("idle", &figures), args.json.as_deref())
}

/// Measures `program` after it has been idle for `rest`, and again after light use and another
/// `rest`.
pub(crate) async fn measure(program: &Program, host: &HostArgs, rest: Duration) -> Result<Figures> {
    let mut server = Server::spawn(program, host)?;
    let mut figures = Figures::default();
    figures.push_ms("first start to read, ms", server.ready().await?);

    let before = server.cpu_time()?;
    tokio::time::sleep(rest).await;
    let cpu = (server.cpu_time()? - before).as_secs_f64() * 1e3 / rest.as_secs_f64().max(1e-3);
    figures.push("CPU at rest, ms/s", cpu, Better::Lower);
    figures.push_memory(&server.memory()?);

    use_lightly(&server).await.context("failed to write and read the test keys")?;
    tokio::time::sleep(rest).await;
    let used = server.memory()?;
    figures.push_mib("RSS after use, MiB", used.rss_kib);
    figures.push_mib("private after use, MiB", used.rss_anon_kib);
    server.stop().await?;
    Ok(figures)
}

/// Puts some keys, reads them one by one, lists them, and disconnects.
async fn use_lightly(server: &Server) -> Result<()> {
    let mut channel = server.connect().await?;
    for (method, message) in requests()? {
        channel.unary(method, message, Keep::Nothing).await?;
    }
    Ok(())
}

fn requests() -> Result<impl Iterator<Item = (Method, Bytes)>> {
    let space = KeySpace::new("", KEY_BYTES, USED_KEYS)?;
    let mut values = Values::new(VALUE_BYTES, 1);
    let keys: Vec<_> = (0..USED_KEYS).map(|number| space.key(number)).collect();
    let range_end = space.key(USED_KEYS);
    let list = RangeRequest { key: space.key(0), range_end, ..RangeRequest::default() };
    let puts = keys.clone().into_iter().map(move |key| {
        let put = PutRequest { key, value: values.next(), ..PutRequest::default() };
        (Method::Put, framed(&put))
    });
    let reads = keys.into_iter().map(|key| RangeRequest { key, ..RangeRequest::default() });
    let reads = reads.chain([list]).map(|read| (Method::Range, framed(&read)));
    Ok(puts.chain(reads))
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;

    /// The length of gRPC's message prefix.
    const HEAD_BYTES: usize = 5;

    #[test]
    fn light_use_puts_reads_and_lists_every_key() {
        let (puts, reads): (Vec<_>, Vec<_>) =
            requests().expect("fits").partition(|(method, _)| *method == Method::Put);
        let put = |framed: &Bytes| PutRequest::decode(&framed[HEAD_BYTES..]).expect("a put");
        let read = |framed: &Bytes| RangeRequest::decode(&framed[HEAD_BYTES..]).expect("a read");
        let put: Vec<_> = puts.iter().map(|(_, framed)| put(framed)).collect();
        let mut read: Vec<_> = reads.iter().map(|(_, framed)| read(framed)).collect();
        let list = read.pop().expect("a list");
        assert_eq!(put.len() as u64, USED_KEYS);
        assert!(put.iter().all(|put| put.value.len() == VALUE_BYTES));
        assert!(put.iter().map(|put| &put.key).eq(read.iter().map(|read| &read.key)));
        assert!(read.iter().all(|read| read.range_end.is_empty()));
        assert_eq!(list.key, put[0].key);
        assert!(put.iter().all(|put| put.key < list.range_end));
    }
}
