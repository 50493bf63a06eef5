//! Runs moto as a local S3 server. Install it with `pip install 'moto[s3]' flask flask-cors`.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::{
    cluster::{READY_LIMIT, until},
    http,
    process::{Process, command},
};

/// Starts `moto_server`, with its log and credentials in a directory. Returns the process and the
/// URL of a new bucket.
pub fn start(program: &Path, directory: &Path) -> Result<(Process, String)> {
    let address = test_ports::reserve()?;
    let mut moto = command(program);
    moto.args([format!("--host={}", address.ip()), format!("--port={}", address.port())]);
    let process = Process::start(moto, &directory.join("moto.log"))?;
    let make_bucket = async || {
        let response = http::ask(&address.to_string(), "PUT /backups", &[], "").await?;
        ensure!(response.status == 200, "moto makes no bucket: {}", response.body);
        Ok(())
    };
    tokio::runtime::Runtime::new()?.block_on(until(make_bucket, READY_LIMIT))?;
    let keys = directory.join("keys");
    std::fs::write(&keys, "[default]\naws_access_key_id = test\naws_secret_access_key = test\n")?;
    let keys = keys.display();
    Ok((process, format!("s3://backups/etcd?endpoint=http://{address}&credentials-file={keys}")))
}
