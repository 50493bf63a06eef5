//! Processes of the binary that listen: each has free ports and a folder of its own with its log, and ends
//! with the test that started it.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    net::TcpStream,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use tempfile::TempDir;

/// How long a test waits for what must come.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// Replaces etcdctl's default timeouts of a few seconds, which a busy machine can exceed.
pub(crate) const PATIENT_ETCDCTL: [(&str, &str); 2] =
    [("ETCDCTL_DIAL_TIMEOUT", "60s"), ("ETCDCTL_COMMAND_TIMEOUT", "60s")];
/// What a member logs when it serves.
const SERVES: &str = "ready to serve client requests";

/// Reserves ports of loopback.
pub(crate) fn free_ports<const N: usize>() -> [u16; N] {
    std::array::from_fn(|_| test_ports::reserve().unwrap().port())
}

/// A file of `crates/net/tls/testdata`.
pub(crate) fn testdata(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../net/tls/testdata").join(name);
    path.display().to_string()
}

/// Arguments of a member without others, its data below the folder that it runs in, with no address for
/// clients yet.
pub(crate) fn lone_member(extra: &[&str]) -> Vec<String> {
    let [peer] = free_ports();
    let mut arguments = vec!["server".to_owned(), "--data-dir=data".to_owned()];
    for flag in ["listen-peer-urls=", "initial-advertise-peer-urls=", "initial-cluster=default="] {
        arguments.push(format!("--{flag}http://127.0.0.1:{peer}"));
    }
    arguments.extend(extra.iter().map(|word| (*word).to_owned()));
    arguments
}

/// Starts the binary in a folder; its log there has the name given.
pub(crate) fn run(arguments: &[String], dir: &Path, log: &str) -> Child {
    Command::new(env!("CARGO_BIN_EXE_oxetcd"))
        .args(arguments)
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(File::create(dir.join(log)).unwrap())
        .spawn()
        .unwrap()
}

/// A process that listens.
pub(crate) struct Process {
    pub(crate) child: Child,
    pub(crate) ports: [u16; 3],
    pub(crate) dir: TempDir,
    arguments: Vec<String>,
    /// What it logs when it serves.
    ready: &'static str,
}

impl Process {
    /// Starts without waiting. In the arguments `{0}`, `{1}` and `{2}` stand for ports, `{dir}` for the
    /// folder.
    pub(crate) fn begin(arguments: Vec<String>, ready: &'static str) -> Process {
        let (ports, dir) = (free_ports(), tempfile::tempdir().unwrap());
        let mut arguments = arguments;
        for argument in &mut arguments {
            *argument = argument.replace("{dir}", dir.path().to_str().unwrap());
            for (at, port) in ports.iter().enumerate() {
                *argument = argument.replace(&format!("{{{at}}}"), &port.to_string());
            }
        }
        let child = run(&arguments, dir.path(), "log");
        Process { child, ports, dir, arguments, ready }
    }

    /// Starts and waits until it serves.
    pub(crate) fn start(arguments: Vec<String>, ready: &'static str) -> Process {
        let process = Process::begin(arguments, ready);
        process.wait_for(ready);
        process
    }

    /// A member without others, whose further arguments say where it listens for clients.
    pub(crate) fn listening(arguments: &[&str]) -> Process {
        Process::start(lone_member(arguments), SERVES)
    }

    /// A member without others that serves clients at its first port.
    pub(crate) fn member(extra: &[&str]) -> Process {
        let urls = [
            "--listen-client-urls=http://127.0.0.1:{0}",
            "--advertise-client-urls=http://127.0.0.1:{0}",
        ];
        Process::listening(&[&urls, extra].concat())
    }

    /// A cluster of two members. They do not sync, so that a slow disk causes no election.
    pub(crate) fn pair() -> [Process; 2] {
        Process::pair_with("http", &["--unsafe-no-fsync"])
    }

    /// A cluster of two members whose URLs have this scheme, with further arguments.
    pub(crate) fn pair_with(scheme: &str, extra: &[&str]) -> [Process; 2] {
        let peers = free_ports::<2>().map(|port| format!("{scheme}://127.0.0.1:{port}"));
        let members = [0, 1].map(|at| {
            let (name, peer) = (format!("m{at}"), &peers[at]);
            let mut arguments = vec![
                "server".to_owned(),
                "--data-dir=data".to_owned(),
                format!("--name={name}"),
                format!("--listen-client-urls={scheme}://127.0.0.1:{{0}}"),
                format!("--advertise-client-urls={scheme}://127.0.0.1:{{0}}"),
                format!("--listen-peer-urls={peer}"),
                format!("--initial-advertise-peer-urls={peer}"),
                format!("--initial-cluster=m0={},m1={}", peers[0], peers[1]),
            ];
            arguments.extend(extra.iter().map(|word| (*word).to_owned()));
            Process::begin(arguments, SERVES)
        });
        members.iter().for_each(|member| member.wait_for(SERVES));
        members
    }

    /// Ends it, if it runs, and starts it again.
    pub(crate) fn restart(&mut self) {
        self.respawn(&[]);
        self.wait_for(self.ready);
    }

    /// Like [`Process::restart`], but adds arguments for this one start and does not wait.
    pub(crate) fn respawn(&mut self, extra: &[&str]) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        let mut arguments = self.arguments.clone();
        arguments.extend(extra.iter().map(|word| (*word).to_owned()));
        self.child = run(&arguments, self.dir.path(), "log");
    }

    /// The port for clients.
    pub(crate) fn port(&self) -> u16 {
        self.ports[0]
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    pub(crate) fn wait_for(&self, line: &str) {
        let until = Instant::now() + PATIENCE;
        while !self.log().contains(line) {
            assert!(Instant::now() < until, "no {line:?} in the log:\n{}", self.log());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Asks it for a path: status and body.
    pub(crate) fn get(&self, path: &str) -> (u16, String) {
        get(self.port(), path)
    }

    /// Asks it to end; how it did.
    pub(crate) fn terminate(&mut self) -> ExitStatus {
        signal(&self.child, libc::SIGTERM);
        self.child.wait().unwrap()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}

/// Sends a signal.
pub(crate) fn signal(child: &Child, signal: i32) {
    let pid = i32::try_from(child.id()).unwrap();
    // SAFETY: plain numbers; the child is not reaped yet, so the id is its own.
    assert_eq!(unsafe { libc::kill(pid, signal) }, 0);
}

/// Whether a process ended by the signal that asked it to, as etcd does.
pub(crate) fn ended_in_order(status: ExitStatus) -> bool {
    status.signal() == Some(libc::SIGTERM)
}

/// An answer of HTTP.
pub(crate) struct Answer {
    pub(crate) code: u16,
    /// Status line and headers, in small letters.
    pub(crate) head: String,
    pub(crate) body: String,
}

/// Asks a listener without TLS; an error while nobody listens.
pub(crate) fn ask(port: u16, method: &str, path: &str) -> io::Result<Answer> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    write!(stream, "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    let code = head.split(' ').nth(1).unwrap().parse().unwrap();
    Ok(Answer { code, head: head.to_lowercase(), body: body.to_owned() })
}

/// Asks for a path: status and body.
pub(crate) fn get(port: u16, path: &str) -> (u16, String) {
    let answer = ask(port, "GET", path).unwrap();
    (answer.code, answer.body)
}
