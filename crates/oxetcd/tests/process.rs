//! Runs members and proxies for the tests. Each gets free ports and a temporary directory with its
//! log, and is killed when its test finishes.

use std::{
    fs::File,
    io::{self, Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    time::{Duration, Instant},
};

use cluster::process::{self, PATIENCE, PATIENT_ETCDCTL, Signal};
use tempfile::TempDir;

/// The message that a member logs when it is ready.
const SERVES: &str = "ready to serve client requests";

/// The arguments of a member that serves clients with TLS on its first port.
pub(crate) const HTTPS_URLS: [&str; 2] =
    ["--listen-client-urls=https://127.0.0.1:{0}", "--advertise-client-urls=https://127.0.0.1:{0}"];

/// Reserves loopback ports.
pub(crate) fn free_ports<const N: usize>() -> [u16; N] {
    std::array::from_fn(|_| test_ports::reserve().unwrap().port())
}

/// Returns the path of a file in `crates/net/tls/testdata`.
pub(crate) fn testdata(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../net/tls/testdata").join(name);
    path.display().to_string()
}

/// Returns the arguments of a single-member cluster, without client URLs. The data directory is
/// `data` in the working directory.
pub(crate) fn lone_member(extra: &[&str]) -> Vec<String> {
    let [peer] = free_ports();
    let mut arguments = vec!["server".to_owned(), "--data-dir=data".to_owned()];
    for flag in ["listen-peer-urls=", "initial-advertise-peer-urls=", "initial-cluster=default="] {
        arguments.push(format!("--{flag}http://127.0.0.1:{peer}"));
    }
    arguments.extend(extra.iter().map(|word| (*word).to_owned()));
    arguments
}

/// Returns a command that runs the binary with a clean environment.
pub(crate) fn oxetcd() -> Command {
    process::command(env!("CARGO_BIN_EXE_oxetcd"))
}

/// Starts the binary in `dir`, with an empty log of the name `log` there.
pub(crate) fn run(arguments: &[String], dir: &Path, log: &str) -> process::Process {
    let mut command = oxetcd();
    let log = dir.join(log);
    command.args(arguments).current_dir(dir);
    File::create(&log).unwrap();
    process::Process::start(command, &log).unwrap()
}

/// Repeats `attempt` until it succeeds, and panics with its last error after [`PATIENCE`].
#[track_caller]
pub(crate) fn poll<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Waits until the text that `read` returns satisfies `is_expected`, and returns it.
#[track_caller]
pub(crate) fn await_text(read: impl Fn() -> String, is_expected: impl Fn(&str) -> bool) -> String {
    poll(|| {
        let text = read();
        if is_expected(&text) { Ok(text) } else { Err(format!("still unexpected:\n{text}")) }
    })
}

/// A running member or proxy.
pub(crate) struct Process {
    pub(crate) child: process::Process,
    pub(crate) ports: [u16; 3],
    pub(crate) dir: TempDir,
    arguments: Vec<String>,
    /// The message that the process logs when it is ready.
    ready: &'static str,
}

impl Process {
    /// Starts the process without waiting for it. In the arguments, `{0}`, `{1}` and `{2}` are
    /// replaced by its ports, and `{dir}` by its directory.
    pub(crate) fn begin(mut arguments: Vec<String>, ready: &'static str) -> Process {
        let ports = free_ports();
        let dir = tempfile::tempdir().unwrap();
        for argument in &mut arguments {
            *argument = argument.replace("{dir}", dir.path().to_str().unwrap());
            for (at, port) in ports.iter().enumerate() {
                *argument = argument.replace(&format!("{{{at}}}"), &port.to_string());
            }
        }
        let child = run(&arguments, dir.path(), "log");
        Process { child, ports, dir, arguments, ready }
    }

    /// Starts the process and waits until it is ready.
    pub(crate) fn start(arguments: Vec<String>, ready: &'static str) -> Process {
        let process = Process::begin(arguments, ready);
        process.wait_for(ready);
        process
    }

    /// Starts a single member whose client URLs are given in `arguments`.
    pub(crate) fn listening(arguments: &[&str]) -> Process {
        Process::start(lone_member(arguments), SERVES)
    }

    /// Starts a single member that serves clients on its first port.
    pub(crate) fn member(extra: &[&str]) -> Process {
        let urls = [
            "--listen-client-urls=http://127.0.0.1:{0}",
            "--advertise-client-urls=http://127.0.0.1:{0}",
        ];
        Process::listening(&[&urls, extra].concat())
    }

    /// Like [`Process::member`], but with TLS and the server certificate of this name from
    /// [`testdata`].
    pub(crate) fn secure(certificate: &str, extra: &[&str]) -> Process {
        let cert = format!("--cert-file={}", testdata(&format!("{certificate}.crt")));
        let key = format!("--key-file={}", testdata(&format!("{certificate}.key")));
        Process::listening(&[&HTTPS_URLS[..], &[cert.as_str(), &key], extra].concat())
    }

    /// Starts a cluster of two members. They do not sync, so that a slow disk causes no election.
    pub(crate) fn pair() -> [Process; 2] {
        Process::pair_with("http", &["--unsafe-no-fsync"])
    }

    /// Starts a cluster of two members with this URL scheme and additional arguments.
    pub(crate) fn pair_with(scheme: &str, extra: &[&str]) -> [Process; 2] {
        let peers = free_ports::<2>().map(|port| format!("{scheme}://127.0.0.1:{port}"));
        let members = [0, 1].map(|at| {
            let name = format!("m{at}");
            let peer = &peers[at];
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

    /// Kills the process if it is running, starts it again, and waits until it is ready.
    pub(crate) fn restart(&mut self) {
        self.restart_with(&[]);
    }

    /// Like [`Process::restart`], but adds arguments for this one start.
    pub(crate) fn restart_with(&mut self, extra: &[&str]) {
        self.respawn(extra);
        self.wait_for(self.ready);
    }

    /// Like [`Process::restart_with`], but does not wait.
    pub(crate) fn respawn(&mut self, extra: &[&str]) {
        self.child.kill();
        let mut arguments = self.arguments.clone();
        arguments.extend(extra.iter().map(|word| (*word).to_owned()));
        self.child = run(&arguments, self.dir.path(), "log");
    }

    /// Starts the reference etcd in the directory and on the client port of a stopped member.
    pub(crate) fn start_etcd(&self, extra: &[&str]) -> process::Process {
        let urls = ["listen", "advertise"]
            .map(|it| format!("--{it}-client-urls=http://{}", self.address()));
        let mut etcd = process::command(cluster::binary::reference_path().unwrap());
        etcd.args(&lone_member(extra)[1..]).args(urls).current_dir(&self.dir);
        process::Process::start(etcd, &self.path("etcd.log")).unwrap()
    }

    /// Returns the client port.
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
        process::read_log(&self.path("log"))
    }

    /// Waits until the log contains `text`.
    #[track_caller]
    pub(crate) fn wait_for(&self, text: &str) {
        await_text(|| self.log(), |log| log.contains(text));
    }

    /// Returns a command that runs the space-separated `line` in the directory of this member.
    /// etcdctl connects to the member unless the line names endpoints.
    pub(crate) fn tool(&self, line: &str) -> Command {
        let mut tool = oxetcd();
        tool.args(line.split(' ')).current_dir(&self.dir).envs(PATIENT_ETCDCTL);
        if (line.starts_with("ctl") || line.starts_with("etcdctl")) && !line.contains("--endpoints")
        {
            tool.env("ETCDCTL_ENDPOINTS", self.address());
        }
        tool
    }

    /// Runs a tool, and checks its exit code and that its output contains `expected`.
    #[track_caller]
    pub(crate) fn check(&self, line: &str, code: i32, expected: &str) {
        let output = self.tool(line).output().unwrap();
        let text = process::all_output(&output);
        assert!(output.status.code() == Some(code) && text.contains(expected), "{line}: {text}");
    }

    /// Copies files within the directory of this member, with their owners and modes.
    pub(crate) fn copy(&self, paths: &[&str]) {
        process::stdout_of(Command::new("cp").arg("-a").args(paths).current_dir(&self.dir))
            .unwrap();
    }

    pub(crate) fn get(&self, path: &str) -> (u16, String) {
        get(self.port(), path)
    }

    /// Sends SIGTERM and returns the exit status.
    pub(crate) fn terminate(&mut self) -> ExitStatus {
        self.child.signal(Signal::TERM).unwrap();
        self.wait()
    }

    pub(crate) fn kill(&mut self) {
        self.child.kill();
    }

    /// Waits until the process has exited.
    pub(crate) fn wait(&mut self) -> ExitStatus {
        self.child.wait_blocking().unwrap()
    }
}

pub(crate) struct Response {
    pub(crate) code: u16,
    /// The status line and the headers, in lower case.
    pub(crate) head: String,
    pub(crate) body: String,
}

/// Sends a request without TLS. Fails if nothing listens on the port.
pub(crate) fn ask(port: u16, method: &str, path: &str) -> io::Result<Response> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    write!(stream, "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    let code = head.split(' ').nth(1).unwrap().parse().unwrap();
    Ok(Response { code, head: head.to_lowercase(), body: body.to_owned() })
}

/// Sends a GET request, and returns the status and the body.
pub(crate) fn get(port: u16, path: &str) -> (u16, String) {
    let response = ask(port, "GET", path).unwrap();
    (response.code, response.body)
}
