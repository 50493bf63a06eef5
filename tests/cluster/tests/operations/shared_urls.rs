//! Commands that address each member, when the members advertise the same client URL.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use anyhow::{Result, ensure};
use cluster::{binary::Binary, cluster::Cluster, http};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
};

use super::{Ctl, options};

/// Runs `test` on three reversible members that advertise a TCP load balancer, and optionally their
/// own URLs. It gets etcdctl for that balancer, and the number of members that the balancer uses.
fn behind_a_balancer(
    with_own_urls: bool,
    test: impl AsyncFnOnce(&mut Cluster, Ctl, Arc<AtomicUsize>) -> Result<()> + Send,
) -> Result<()> {
    let address = test_ports::reserve()?.to_string();
    let prepare = |cluster: &mut Cluster| {
        for slot in 0..3 {
            let member = cluster.member(slot);
            let mut flag = format!("--advertise-client-urls=http://{address}");
            flag.extend(with_own_urls.then(|| format!(",{}", member.client_url())));
            member.oxetcd_flags.push(flag);
        }
    };
    let options = options(3)?.steady().flag("--reversible-to=3.5");
    Cluster::with_prepared(options, prepare, async |cluster| {
        let listener = TcpListener::bind(&address).await?;
        let servers = cluster.servers();
        let used = Arc::new(AtomicUsize::new(1));
        let count = used.clone();
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let to = servers[rand::random_range(0..count.load(SeqCst))].address.clone();
                tokio::spawn(async move {
                    let mut member = TcpStream::connect(to).await?;
                    client.set_nodelay(true).and(member.set_nodelay(true))?;
                    copy_bidirectional(&mut client, &mut member).await
                });
            }
        });
        let ctl = Ctl(Binary::under_test()?, vec![format!("--endpoints=http://{address}")]);
        test(cluster, ctl, used).await
    })
}

async fn each_has(cluster: &Cluster, series: &str, expected: Option<u64>) -> Result<()> {
    for server in cluster.servers() {
        let found = http::metric(&server.address, series).await.ok();
        ensure!(found == expected, "{series} is {found:?} at {}", server.address);
    }
    Ok(())
}

#[test]
fn a_shared_url_besides_their_own_hides_no_member() -> Result<()> {
    behind_a_balancer(true, async |cluster, ctl, _| {
        ctl.prints("endpoint health --cluster", 0, &[]).await?;
        ctl.prints("finalize-migration", 0, &[]).await?;
        each_has(cluster, "oxetcd_reversible_wal_bytes", None).await
    })
}

#[test]
fn every_member_is_reached_through_a_load_balancer() -> Result<()> {
    behind_a_balancer(false, async |cluster, ctl, used| {
        used.store(3, SeqCst);
        ctl.prints("defrag --cluster", 0, &[]).await?;
        each_has(cluster, "etcd_disk_backend_defrag_duration_seconds_count", Some(1)).await?;
        ctl.prints("doctor", 0, &["m1-0", "m2-0", "m3-0"]).await?;
        ctl.prints("finalize-migration", 0, &[]).await?;
        each_has(cluster, "oxetcd_reversible_wal_bytes", None).await
    })
}

#[test]
fn a_url_that_leads_to_one_member_does_not_count_for_the_others() -> Result<()> {
    behind_a_balancer(false, async |cluster, ctl, _| {
        let advice = ["list an address of each member in --endpoints"];
        tokio::try_join!(
            ctl.prints("endpoint health --cluster", 1, &advice),
            ctl.prints("endpoint status --cluster", 1, &advice),
            ctl.prints("endpoint hashkv --cluster", 1, &advice),
            ctl.prints("backup status --cluster", 1, &advice),
            ctl.prints("defrag --cluster", 1, &advice),
            ctl.prints("finalize-migration", 1, &advice),
            ctl.prints("doctor", 10, &advice),
        )?;
        let ctl = Ctl(ctl.0, cluster.client_flags(&[0, 1, 2]));
        ctl.prints("doctor", 0, &[]).await?;
        ctl.prints("finalize-migration", 0, &["m1-0", "m2-0", "m3-0"]).await?;
        each_has(cluster, "oxetcd_reversible_wal_bytes", None).await
    })
}
