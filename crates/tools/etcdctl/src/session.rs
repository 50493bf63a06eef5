//! The context of a command whose arguments are valid: its flags with the environment applied, the
//! output format, a runtime and clients.

pub(crate) mod kubeadm;
pub(crate) mod watchdog;

use std::{
    io::Write,
    pin::{Pin, pin},
    time::Duration,
};

use api::etcdserverpb::{Member, ResponseHeader};
use client::{client::Client, member::own_urls};
use go_flags::{
    Invocation,
    exit::{Code, Failure, Outcome},
    flag::Flags,
    format::Format,
};
use printer::{Display, Output};
use tokio::runtime::{Builder, Runtime};
use tracing::{
    Level,
    subscriber::{DefaultGuard, NoSubscriber, set_default},
};

use crate::{
    global::{self, Spec},
    source,
};
use watchdog::Watchdog;

pub(crate) struct Session {
    /// Includes the values that come from the environment.
    pub(crate) flags: Flags,
    pub(crate) spec: Spec,
    pub(crate) format: Format,
    pub(crate) runtime: Runtime,
    pub(crate) watchdog: Watchdog,
}

impl Session {
    /// Reads the environment and the flags. Errors are detected in the same order as in etcd's
    /// etcdctl: environment, endpoints, TLS, credentials, output format.
    pub(crate) fn open(invocation: &Invocation) -> Result<Session, Failure> {
        Session::open_on(invocation, &mut Builder::new_current_thread())
    }

    /// Opens a session with a multi-threaded runtime, for load tests.
    pub(crate) fn open_parallel(invocation: &Invocation) -> Result<Session, Failure> {
        Session::open_on(invocation, &mut Builder::new_multi_thread())
    }

    fn open_on(invocation: &Invocation, runtime: &mut Builder) -> Result<Session, Failure> {
        let mut flags = invocation.flags.clone();
        global::apply_environment(&mut flags, invocation.command().name() == "watch")?;
        if invocation.path.iter().any(|command| command.name() == "backup") {
            source::apply_backup_url(&mut flags)?;
        }
        kubeadm::use_certificates(&mut flags, |name| std::env::var(name).ok());
        let debug = flags.bool("debug");
        if debug {
            for (flag, _) in flags.inherited() {
                eprintln!("{}={}", global::variable(flag.name), flags.shown(flag.name));
            }
        }
        logging::print_client_events(match std::env::var("ETCD_CLIENT_DEBUG").as_deref() {
            Ok("debug") => Level::DEBUG,
            Ok("warn") => Level::WARN,
            Ok("error") => Level::ERROR,
            _ if debug => Level::DEBUG,
            _ => Level::INFO,
        });
        // A command that only reads files must not prompt for a password or query the DNS.
        let spec = match source::is_offline(invocation) {
            true => Spec::from_flags(&Flags::of(&[global::FLAGS]))?,
            false => Spec::from_flags(&flags)?,
        };
        let format = match flags.text("write-out") {
            "yaml" if invocation.command().name() == "export" => Format::Simple,
            name => Format::named(name)?,
        };
        let runtime = runtime.enable_all().build();
        let runtime = runtime.map_err(Failure::error)?;
        let watchdog = Watchdog::new(flags.duration("command-timeout"));
        Ok(Session { flags, spec, format, runtime, watchdog })
    }

    pub(crate) fn client(&self) -> Result<Client, Failure> {
        self.client_of(&self.spec)
    }

    pub(crate) fn client_at(&self, endpoint: &str) -> Result<Client, Failure> {
        self.client_of(&self.spec.at(endpoint))
    }

    /// Creates a client for `spec`. Invalid settings and rejected credentials have their own exit
    /// codes.
    pub(crate) fn client_of(&self, spec: &Spec) -> Result<Client, Failure> {
        let config = spec.config()?;
        let client = self.run(self.watchdog.connect(config));
        client.map_err(|error| Failure::new(Code::BadConnection, error))
    }

    /// Creates a client that is pinned to one of `members`. It tries the member's own client URLs,
    /// and then those that it shares and the given endpoints.
    pub(crate) fn client_for(
        &self,
        member: &Member,
        members: &[Member],
    ) -> Result<Client, Failure> {
        let own = own_urls(member, members);
        let mut others = [&member.client_urls[..], &self.spec.endpoints[..]].concat();
        others.retain(|url| !own.contains(url));
        let mut why = None;
        for endpoints in [own, others].into_iter().filter(|urls| !urls.is_empty()) {
            let config = Spec { endpoints, ..self.spec.clone() }.config()?;
            match self.run(Client::find(config, member.id, self.timeout())) {
                Ok(client) => return Ok(client),
                Err(error) => why = why.or(Some(error)),
            }
        }

        let advertised = Spec { endpoints: member.client_urls.clone(), ..self.spec.clone() };
        if why.as_ref().is_some_and(client::Error::is_unanswered) {
            self.run(self.watchdog.explain(&advertised.config()?));
        }
        let urls = member.client_urls.join(",");
        let why = why.map(|error| error.to_string()).unwrap_or_default();
        Err(Failure::error(format!("{} at {urls} did not respond: {why}", member.name)))
    }

    /// Creates a client whose calls time out after `--command-timeout`.
    pub(crate) fn timed_client(&self) -> Result<Client, Failure> {
        Ok(self.client()?.with_timeout(self.timeout()))
    }

    /// Creates a client whose calls time out only if `--command-timeout` is set explicitly. etcd's
    /// etcdctl has no timeout for these commands, and scripts use them to wait for a member.
    pub(crate) fn patient_client(&self) -> Result<Client, Failure> {
        Ok(self.limited(&self.client()?))
    }

    /// Applies an explicit `--command-timeout` from now on, unless it is 0.
    pub(crate) fn limited(&self, client: &Client) -> Client {
        match self.flags.changed("command-timeout") && !self.timeout().is_zero() {
            true => client.with_timeout(self.timeout()),
            false => client.clone(),
        }
    }

    /// Suppresses the client's log messages until the guard is dropped, unless `--debug` is set.
    pub(crate) fn mute_client_log(&self) -> Option<DefaultGuard> {
        (!self.flags.bool("debug")).then(|| set_default(NoSubscriber::new()))
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.flags.duration("command-timeout")
    }

    pub(crate) fn run<T>(&self, work: impl Future<Output = T>) -> T {
        // Behind one type of future, the runtime's loop is compiled once instead of for each
        // command.
        let mut output = None;
        {
            let work: Pin<&mut dyn Future<Output = ()>> = pin!(async { output = Some(work.await) });
            self.runtime.block_on(self.watchdog.during(work));
        }
        output.expect("the work has finished")
    }

    pub(crate) fn display(&self) -> Display {
        Display { format: self.format, hex: self.flags.bool("hex"), value_only: false }
    }

    pub(crate) fn print(&self, response: &Output<'_>) -> Outcome {
        self.display().print(response)
    }

    /// Prints `text` in the simple format, and the response header in the others.
    pub(crate) fn done(&self, header: Option<ResponseHeader>, text: impl Into<Vec<u8>>) -> Outcome {
        self.print(&Output::Done { text: text.into(), header })
    }
}

pub(crate) fn print_line(line: impl std::fmt::Display) -> Outcome {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}")?;
    out.flush()?;
    Ok(())
}
