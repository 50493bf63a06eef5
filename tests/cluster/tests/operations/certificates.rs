//! Tests that expiring certificates are reported in the metrics, in the log and by the doctor, and
//! that those of `--auto-tls` are renewed.

use std::{
    fs,
    time::{Duration, SystemTime},
};

use anyhow::{Result, ensure};
use cluster::{
    certificates::Pair,
    cluster::{Cluster, patiently},
};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::{Ctl, logged, measured, options};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Returns the parameters of a certificate that is a year old, and expires in `days` days and a
/// half.
fn expiring(name: &str, days: u32) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()])?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = (SystemTime::now() - 365 * DAY).into();
    params.not_after = (SystemTime::now() + days * DAY + DAY / 2).into();
    Ok(params)
}

fn new_ca(days: u32) -> Result<CertifiedIssuer<'static, KeyPair>> {
    let mut params = expiring("authority", days)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    Ok(CertifiedIssuer::self_signed(params, KeyPair::generate()?)?)
}

fn issue(by: &CertifiedIssuer<'_, KeyPair>, pair: &Pair, name: &str, days: u32) -> Result<()> {
    let key = KeyPair::generate()?;
    fs::write(&pair.key, key.serialize_pem())?;
    Ok(fs::write(&pair.cert, expiring(name, days)?.signed_by(&key, by)?.pem())?)
}

#[test]
fn expiring_certificates_are_reported_until_the_file_is_replaced() -> Result<()> {
    Cluster::with(options(1)?.spare(1).tls(), async |cluster| {
        let all = cluster.certificates().expect("the cluster has TLS").clone();
        let ctl = Ctl::at(cluster, 0)?;
        let issuer = new_ca(25)?;
        let metrics = cluster.server(1).address;
        cluster.member(0).terminate().await?;
        fs::write(all.ca("client"), issuer.pem())?;
        issue(&issuer, &all.pair("server"), "server", 3)?;
        issue(&issuer, &all.pair("user"), "user", 12)?;
        cluster.member(0).once = vec![format!("--listen-metrics-urls=http://{metrics}")];
        cluster.member(0).start()?;
        ctl.prints("doctor", 20, &["server.crt", "(3 days left)", "(25 days left)"]).await?;
        logged(cluster, &["expires within 7 days", "server.crt"]).await?;
        logged(cluster, &["expires within 30 days", "client-ca.crt"]).await?;
        issue(&issuer, &all.pair("server"), "server", 90)?;
        let days = ["\"own\"} 90\n", "\"authority\"} 25\n", "\"client\"} 12\n", "peer.crt"];
        measured(&[metrics], &days).await?;
        ctl.prints("doctor", 10, &["client \"user\"", "(12 days left)"]).await?;
        ensure!(
            cluster.member(0).log().matches("\"kind\":\"authority\"").count() == 1,
            "warned twice"
        );
        Ok(())
    })
}

#[test]
fn auto_tls_renews_its_certificate_at_the_start_and_while_it_serves() -> Result<()> {
    Cluster::with(options(1)?.flag("--auto-tls"), async |cluster| {
        let url = format!("https://{}", cluster.server(0).address);
        let member = cluster.member(0);
        let directory = member.data_dir().join("fixtures/client");
        let pair = Pair { cert: directory.join("cert.pem"), key: directory.join("key.pem") };
        // etcdctl trusts only the certificate that is in the file when it runs.
        let flags = vec![format!("--endpoints={url}"), format!("--cacert={}", pair.cert.display())];
        let ctl = Ctl(member.binary.clone(), flags);
        member.terminate().await?;
        issue(&new_ca(90)?, &pair, "old", 20)?;
        // Simulate a crash during a renewal, which leaves the new key with the old certificate.
        fs::write(&pair.key, KeyPair::generate()?.serialize_pem())?;
        member.once = vec![format!("--listen-client-urls={url}")];
        member.start()?;
        ctl.prints("doctor", 0, &["healthy"]).await?;
        issue(&new_ca(90)?, &pair, "old", 20)?;
        let renewed_again = async || {
            // A check between the writes of the key and the certificate causes one more renewal.
            ensure!(member.log().matches("renewed the self-signed certificate").count() >= 2);
            Ok(())
        };
        patiently(renewed_again).await?;
        ctl.prints("doctor", 0, &["healthy"]).await
    })
}
