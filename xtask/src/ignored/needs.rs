//! The things that an ignored test can need, and how each is provided or detected.

use std::{
    env,
    ffi::OsString,
    fs::File,
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Child, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::{
    peers,
    shell::{capture, command, root},
};

/// How long MinIO may take to start.
const PATIENCE: Duration = Duration::from_secs(120);
/// The access key and the secret key of the MinIO that is started here.
const CREDENTIAL: &str = "ignored-tests";

/// Something that a test needs besides Rust.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    Root,
    Fuse,
    LoopDevices,
    NetworkNamespaces,
    MountNamespaces,
    MemoryCgroups,
    Ipv6,
    DiskSpace,
    OpenSsl,
    Etcd,
    S3,
}

const NAMES: [(Need, &str); 11] = [
    (Need::Root, "root"),
    (Need::Fuse, "FUSE"),
    (Need::LoopDevices, "loop devices"),
    (Need::NetworkNamespaces, "network namespaces"),
    (Need::MountNamespaces, "mount namespaces"),
    (Need::MemoryCgroups, "memory cgroups"),
    (Need::Ipv6, "IPv6"),
    (Need::DiskSpace, "disk space"),
    (Need::OpenSsl, "OpenSSL"),
    (Need::Etcd, "etcd"),
    (Need::S3, "S3"),
];

/// A need that is met for as long as this value lives.
#[derive(Default)]
pub(super) struct Provided {
    /// The variables that tell a test where to find it.
    pub(super) environment: Vec<(&'static str, OsString)>,
    server: Option<(Child, TempDir)>,
}

impl Drop for Provided {
    fn drop(&mut self) {
        if let Some((server, _)) = &mut self.server {
            let _exited = server.kill().and_then(|()| server.wait());
        }
    }
}

impl Need {
    /// Parses the reason of an `#[ignore]` attribute.
    pub(super) fn parse(reason: &str) -> Result<Vec<Need>> {
        let find = |name| NAMES.iter().find(|(_, known)| *known == name).map(|(need, _)| *need);
        let names = reason.strip_prefix("needs ");
        names.and_then(|names| names.split(" and ").map(find).collect()).with_context(|| {
            let known = NAMES.map(|(_, name)| name).join(", ");
            format!(
                "invalid reason {reason:?}: expected \"needs X\" or \"needs X and Y\" with: {known}"
            )
        })
    }

    pub(super) fn name(self) -> &'static str {
        NAMES.iter().find(|(need, _)| *need == self).expect("every need has a name").1
    }

    /// Fetches or starts what is needed, or checks that this machine has it.
    pub(super) fn provide(self) -> Result<Provided> {
        match self {
            Need::Root => {
                ensure!(capture(command("id").arg("-u"))? == "0\n", "the user is not root")
            }
            Need::Fuse => probe_mount(
                "exec 3<>/dev/fuse; mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 probe .",
            )?,
            Need::LoopDevices => {
                probe_mount("truncate -s 16M disk; mkfs.ext4 -q disk; mount -o loop disk .")?;
            }
            Need::MountNamespaces => probe_mount("mount -t tmpfs probe .")?,
            Need::NetworkNamespaces => {
                capture(command("unshare").args(["--net", "ip", "link"]))?;
                let tun = File::options().read(true).write(true).open("/dev/net/tun");
                tun.context("open /dev/net/tun")?;
            }
            Need::MemoryCgroups => {
                // This creates a cgroup of version 1 or 2, and checks that it has a memory limit.
                let script = "cd /sys/fs/cgroup; [ ! -d memory ] || cd memory; \
                              mkdir probe-$$; trap 'rmdir probe-$$' EXIT; \
                              ls probe-$$ | grep -xE 'memory.(max|limit_in_bytes)'";
                capture(command("sh").args(["-ec", script]))?;
            }
            Need::Ipv6 => drop(TcpListener::bind("[::1]:0").context("listen on [::1]")?),
            Need::DiskSpace => {
                let free = capture(command("stat").args(["-fc", "%a %S"]).arg(env::temp_dir()))?;
                let free = free.split_whitespace().map(str::parse::<u64>);
                let free = free.product::<Result<u64, _>>()?;
                ensure!(free >= 2 << 30, "the temporary directory has less than 2 GiB free");
            }
            Need::OpenSsl => drop(capture(command("openssl").arg("version"))?),
            Need::Etcd => {
                let etcd = peers::reference()?;
                capture(command(&etcd).arg("--version"))?;
                let environment = vec![(peers::REFERENCE, etcd.into())];
                return Ok(Provided { environment, server: None });
            }
            Need::S3 => return start_minio(),
        }
        Ok(Provided::default())
    }
}

/// Runs a script in a temporary directory and a new mount namespace, so that its mounts disappear
/// with it.
fn probe_mount(script: &str) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let mut shell = command("unshare");
    shell.args(["--mount", "sh", "-ec", script]).current_dir(&directory);
    capture(&mut shell).map(drop)
}

/// Returns the directory of `minio` and `mc`: one on the `PATH`, or else that of the CI's tools.
fn minio_directory() -> Result<PathBuf> {
    let has_both = |directory: &Path| ["minio", "mc"].iter().all(|it| directory.join(it).is_file());
    let path = env::var_os("PATH").unwrap_or_default();
    match env::split_paths(&path).find(|directory| has_both(directory)) {
        Some(directory) => Ok(directory),
        None => Ok(capture(&mut command(root().join(".ci/tools")))?.trim_end().into()),
    }
}

/// Starts MinIO on loopback, with one empty bucket.
fn start_minio() -> Result<Provided> {
    let programs = minio_directory()?;
    let directory = tempfile::tempdir()?;
    let home = directory.path().to_owned();
    let address = test_ports::reserve()?.to_string();
    let program = |name: &str| {
        // An empty environment keeps out this machine's credentials and proxies.
        let mut program = command(programs.join(name));
        program.env_clear().env("HOME", &home).current_dir(&home);
        program
    };
    let mut minio = program("minio");
    minio.args(["server", "--quiet", "--address", &address, "--certs-dir", "certs", "data"]);
    minio.envs(["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"].map(|name| (name, CREDENTIAL)));
    minio
        .envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|name| (name, "off")));
    let server = minio.stdout(Stdio::null()).spawn().context("start MinIO")?;
    let environment = vec![
        ("S3_SERVER", format!("s3://test/of/oxetcd?endpoint=http://{address}").into()),
        ("AWS_ACCESS_KEY_ID", CREDENTIAL.into()),
        ("AWS_SECRET_ACCESS_KEY", CREDENTIAL.into()),
    ];
    let provided = Provided { environment, server: Some((server, directory)) };

    let mut create = program("mc");
    create.env("MC_HOST_local", format!("http://{CREDENTIAL}:{CREDENTIAL}@{address}"));
    create.args(["--config-dir", "mc", "mb", "--ignore-existing", "local/test"]);
    let began = Instant::now();
    while let Err(error) = capture(&mut create) {
        ensure!(began.elapsed() < PATIENCE, "MinIO did not start: {error:#}");
        thread::sleep(Duration::from_millis(200));
    }
    Ok(provided)
}
