//! Runs a member as a child process, on free loopback ports and with a temporary data directory.

use std::{
    fs::{self, File},
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

use crate::shell::{command, root, run as sh};

/// A running member or proxy. Dropping it kills the process and removes its directory.
pub(crate) struct Server {
    child: Child,
    command: Command,
    /// The directory of its data and log, which is removed with it.
    pub(crate) dir: PathBuf,
    /// The client port on 127.0.0.1.
    pub(crate) port: u16,
    /// Whether clients must use TLS with a certificate.
    tls: bool,
}

/// Returns the path of a certificate or key like those that kubeadm creates.
fn testdata(name: &str) -> String {
    root().join("crates/net/tls/testdata").join(name).display().to_string()
}

/// The log line of a member that is ready.
const READY: &str = "ready to serve client requests";

#[derive(Clone, Copy)]
struct Ports {
    port: u16,
    peer: u16,
}

impl Ports {
    fn free() -> Result<Ports> {
        Ok(Ports { port: free_port()?, peer: free_port()? })
    }
}

/// Returns the directory of the process on this port.
fn dir_of(port: u16) -> PathBuf {
    root().join(format!("target/interop-{}-{port}", std::process::id()))
}

impl Server {
    /// Starts `program` with `first` arguments before etcd's flags and waits until it serves.
    pub(crate) fn start(program: &Path, first: &[&str]) -> Result<Server> {
        Server::start_as(program, first, false)
    }

    /// Like [`Server::start`], optionally with mutual TLS on the client port.
    pub(crate) fn start_as(program: &Path, first: &[&str], tls: bool) -> Result<Server> {
        let server = Server::spawn(program, first, tls, &[Ports::free()?], 0)?;
        server.wait_ready(READY)?;
        Ok(server)
    }

    /// Starts a cluster of three members.
    pub(crate) fn start_three(program: &Path, first: &[&str]) -> Result<Vec<Server>> {
        let ports = [Ports::free()?, Ports::free()?, Ports::free()?];
        let start = |at| Server::spawn(program, first, false, &ports, at);
        let members: Vec<Server> = (0..3).map(start).collect::<Result<_>>()?;
        for member in &members {
            member.wait_ready(READY)?;
        }
        Ok(members)
    }

    /// Starts `program grpc-proxy` in front of this member.
    pub(crate) fn proxied(&self, program: &Path) -> Result<Server> {
        let port = free_port()?;
        let address = format!("127.0.0.1:{port}");
        let mut proxy = command(program);
        proxy.args(["grpc-proxy", "start", "--endpoints", &self.endpoint()]);
        // Without an address to advertise, the proxy returns the real member list.
        proxy.args(["--listen-addr", &address, "--advertise-client-url="]);
        let proxy = Server::run(proxy, port, false)?;
        proxy.wait_ready("started gRPC proxy")?;
        Ok(proxy)
    }

    fn spawn(
        program: &Path,
        first: &[&str],
        tls: bool,
        ports: &[Ports],
        at: usize,
    ) -> Result<Server> {
        let Ports { port, peer } = ports[at];
        let scheme = if tls { "https" } else { "http" };
        let client_url = format!("{scheme}://127.0.0.1:{port}");
        let peer_url = format!("http://127.0.0.1:{peer}");
        let name = |at: usize| match at {
            0 => "default".to_owned(),
            at => format!("member{at}"),
        };
        let cluster: Vec<String> = ports
            .iter()
            .enumerate()
            .map(|(at, ports)| format!("{}=http://127.0.0.1:{}", name(at), ports.peer))
            .collect();
        let mut member = command(program);
        member.args(first).arg("--data-dir").arg(dir_of(port).join("data"));
        member.args(["--name", &name(at)]);
        member.args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url]);
        member.args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url]);
        member.args(["--initial-cluster", &cluster.join(",")]);
        if tls {
            member.args(["--cert-file", &testdata("kubeadm-server.crt")]);
            member.args(["--key-file", &testdata("kubeadm-server.key")]);
            member.args(["--trusted-ca-file", &testdata("bundle.crt"), "--client-cert-auth"]);
        }
        Server::run(member, port, tls)
    }

    fn run(mut member: Command, port: u16, tls: bool) -> Result<Server> {
        let dir = dir_of(port);
        fs::create_dir_all(&dir).context("create a folder for the member")?;
        let log = File::create(dir.join("log")).context("create the log file")?;
        member.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let child =
            member.spawn().with_context(|| format!("start {}", member.get_program().display()))?;
        Ok(Server { child, command: member, dir, port, tls })
    }

    /// Stops the member with SIGTERM, starts it again and waits until it serves.
    fn restart(&mut self) -> Result<()> {
        sh(command("sh").args(["-c", &format!("kill {}", self.child.id())]))?;
        self.child.wait()?;
        self.child = self.command.stderr(File::create(self.dir.join("log"))?).spawn()?;
        self.wait_ready(READY)
    }

    pub(crate) fn endpoint(&self) -> String {
        let scheme = if self.tls { "https" } else { "http" };
        format!("{scheme}://127.0.0.1:{}", self.port)
    }

    /// Returns the TLS flags for etcdctl.
    pub(crate) fn etcdctl_flags(&self) -> Vec<String> {
        self.file_flags(["--cacert", "--cert", "--key"])
    }

    /// Returns the TLS flags for etcdctl's v2 mode.
    pub(crate) fn v2_flags(&self) -> Vec<String> {
        self.file_flags(["--ca-file", "--cert-file", "--key-file"])
    }

    fn file_flags(&self, [ca, cert, key]: [&str; 3]) -> Vec<String> {
        if !self.tls {
            return Vec::new();
        }
        let files = [(ca, "bundle.crt"), (cert, "kubeadm-client.crt"), (key, "kubeadm-client.key")];
        files.iter().flat_map(|(flag, name)| [flag.to_string(), testdata(name)]).collect()
    }

    fn wait_ready(&self, line: &str) -> Result<()> {
        let until = Instant::now() + Duration::from_secs(120);
        loop {
            let log = fs::read_to_string(self.dir.join("log")).unwrap_or_default();
            if log.contains(line) {
                return Ok(());
            }
            ensure!(Instant::now() < until, "the member did not become ready; its log:\n{log}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
        let _cleaned = fs::remove_dir_all(&self.dir);
    }
}

/// Starts a client, restarts each member once the client has printed `ready`, and then closes the client's
/// input. The client must succeed.
pub(super) fn restart_under(
    name: &str,
    client: &mut Command,
    members: &mut [Server],
) -> Result<()> {
    client.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut client = client.spawn().with_context(|| format!("start {name}"))?;
    let output = BufReader::new(client.stdout.as_mut().expect("the output is piped"));
    let is_ready = output.lines().map_while(Result::ok).any(|line| line == "ready");
    let restarted = members.iter_mut().try_for_each(Server::restart);
    let status = client.wait()?;
    restarted?;
    ensure!(is_ready && status.success(), "{name} failed in a rolling restart: {status}");
    println!("{name}: a lease, a watch and a waiting lock survived a rolling restart");
    Ok(())
}

fn free_port() -> Result<u16> {
    Ok(test_ports::reserve().context("reserve a port")?.port())
}
