//! Processes of the binary that listen: each has free ports and a folder of its own with its log, and ends
//! with the test that started it.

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

/// Returns a command that runs the binary with a clean environment.
pub(crate) fn oxetcd() -> Command {
    process::command(env!("CARGO_BIN_EXE_oxetcd"))
}

/// Starts the binary in `dir`, with an empty log of the name `log` there.
pub(crate) fn run(arguments: &[String], dir: &Path, log: &str) -> process::Process {
    let (mut command, log) = (oxetcd(), dir.join(log));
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

/// A process that listens.
pub(crate) struct Process {
    pub(crate) child: process::Process,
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
        self.child.kill();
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
        process::read_log(&self.path("log"))
    }

    /// Waits until the log contains `text`.
    #[track_caller]
    pub(crate) fn wait_for(&self, text: &str) {
        await_text(|| self.log(), |log| log.contains(text));
    }

    /// Returns a command that runs the space-separated `line` in the directory of this member. etcdctl
    /// connects to the member unless the line names endpoints.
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

    /// Asks it for a path: status and body.
    pub(crate) fn get(&self, path: &str) -> (u16, String) {
        get(self.port(), path)
    }

    /// Asks it to end; how it did.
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
