//! The gRPC dispatcher. [`Grpc::serve`] counts, admits and dispatches every call, and converts its
//! error to a status. `methods.rs` has the table of methods.
//!
//! A call arrives in one of two ways, which differ only in how its bytes are moved:
//! - [`Grpc::call`] takes and returns HTTP bodies (`requests.rs`, `responses.rs`). The JSON gateway
//!   and the web console use it too.
//! - `fast_path.rs` takes the whole request from the connection, and writes to the HTTP/2 stream.

mod decode;
pub(super) mod fast_path;
pub mod methods;
mod requests;
mod responses;

use std::{borrow::Cow, future::pending, sync::Arc};

use api::{
    error::{Code, Error},
    ids::MemberId,
    method::Method,
};
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response, request::Parts};
use http_stack::grpc::{deadline, set_message, split_path, unknown_method, unknown_service};
use member_runtime::{
    auth::Caller,
    calls::{self, CallKind, Connection, Need, Record},
    common::{BadInput, RpcError},
    handle::Handle,
    telemetry::{metrics, trace},
};
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::{Status, body::Body, metadata::MetadataMap};

pub(super) use self::responses::InPieces;
use self::{
    methods::{Flag, Kind, Row as _},
    requests::{Input, Requests},
    responses::Output,
};
use crate::{
    redirect::{Redirect, Redirects},
    services::stricter,
};

/// The memory of the two buffers of a call that has HTTP bodies. It is also the size up to which a
/// request counts as small.
const BUFFER_BYTES: usize = 16 << 10;

/// Serves the gRPC calls of one listener.
pub struct Grpc {
    member: Handle,
    redirects: Arc<Redirects>,
}

/// The facts about a call that its headers and its connection provide.
struct Call<'a> {
    path: &'a str,
    /// `None` if there is no method at `path`.
    method: Option<Method>,
    caller: Caller,
    metadata: MetadataMap,
    deadline: Option<Instant>,
    connection: &'a Arc<Connection>,
    /// `None` if the call is never sent to another member.
    redirect: Option<Arc<Redirect>>,
}

impl Call<'_> {
    fn headers(&self) -> &HeaderMap {
        self.metadata.as_ref()
    }

    fn has(&self, flag: Flag) -> bool {
        self.method.is_some_and(|method| method.has(flag))
    }

    fn is_stream(&self) -> bool {
        self.method.is_some_and(|method| method.kind() != Kind::Unary)
    }

    /// Returns whether the call may work on a member that is cut off but knows its leader. Renewals
    /// need no entries, and their small messages pass an MTU hole.
    fn is_keep_alive(&self) -> bool {
        self.method == Some(Method::LeaseKeepAlive)
    }

    /// Returns the error at the deadline. The client's own deadline may be later, for example if
    /// a proxy has shortened it, and it must then not repeat a write that may be applied.
    fn late(&self) -> RpcError {
        let has_proposed = calls::note(|record| record.has_proposed) == Some(true);
        if has_proposed && !self.has(Flag::Idempotent) {
            return Error::Timeout.into();
        }
        RpcError::DEADLINE
    }

    /// Returns the priority of the call's first `bytes` in the memory budget.
    fn need(&self, bytes: usize) -> Need {
        if self.has(Flag::Urgent) || (self.has(Flag::UrgentIfSmall) && bytes <= BUFFER_BYTES) {
            Need::Urgent
        } else if self.is_stream() {
            Need::Lasting
        } else {
            Need::Ordinary
        }
    }
}

/// The accounting of a call that has been served, until its response has been sent. If this is
/// dropped before [`Accounts::end`], the call counts as canceled.
struct Accounts {
    record: Record,
    /// `None` for a method without metrics, which is any that etcd does not have.
    metrics: Option<metrics::Call>,
}

impl Accounts {
    /// Ends the call, which has succeeded if there is no `status`.
    fn end(self, status: Option<&Status>, member: &Handle) {
        if let Some(metrics) = self.metrics {
            metrics.end(status);
        }
        end_record(self.record, status, member);
    }
}

/// Ends the record of a call, and reports a refusal that an older etcd would not have made.
fn end_record(mut record: Record, status: Option<&Status>, member: &Handle) {
    record.end(status);
    stricter::check_call(member, &record, status.and_then(BadInput::of));
}

impl Grpc {
    pub fn new(member: &Handle) -> Grpc {
        Grpc { member: member.clone(), redirects: Redirects::new(member) }
    }

    /// Serves a call whose messages are in HTTP bodies.
    pub async fn call(
        &self,
        request: Request<Body>,
        connection: &Arc<Connection>,
    ) -> Response<Body> {
        let (head, body) = request.into_parts();
        let uri = head.uri.clone();
        let call = self.describe(uri.path(), Method::find(uri.path()), head, connection);
        let requests = Requests::new(body, &call, self.member.limits().grpc_bytes_max);
        let received = requests.received.clone();

        let (output, mut accounts) =
            self.serve(&call, call.headers(), Input::Body(Box::new(requests))).await;
        accounts.record.transferred(received.lock().take_bytes(), 0);

        match output {
            Ok(output) => {
                let cutoff = call.is_stream().then(|| self.cutoff(&call)).flatten();
                responses::respond(&self.member, &call, output, accounts, received, cutoff)
            }
            Err(status) => {
                accounts.end(Some(&status), &self.member);
                let mut response = status.clone().into_http();
                if status.code() == tonic::Code::Unimplemented {
                    set_message(response.headers_mut(), status.message());
                }
                if BadInput::of(&status) == Some(BadInput::UnknownEncoding) {
                    let accepted = HeaderValue::from_static("gzip,identity");
                    response.headers_mut().insert("grpc-accept-encoding", accepted);
                }
                response
            }
        }
    }

    fn describe<'a>(
        &'a self,
        path: &'a str,
        method: Option<Method>,
        head: Parts,
        connection: &'a Arc<Connection>,
    ) -> Call<'a> {
        let deadline = deadline(&head.headers).map(|timeout| Instant::now() + timeout);
        let redirect = method.and_then(|it| self.redirects.consider(it, &head.headers, connection));
        let metadata = MetadataMap::from_headers(head.headers);
        let caller = Caller::new(&metadata, &head.extensions);
        Call { path, method, caller, metadata, deadline, connection, redirect }
    }

    /// Runs a call in etcd's order: counts it, starts its span, admits or rejects it, and runs its
    /// service function until the client's deadline.
    ///
    /// The first three steps run before the future is created, which keeps it small and frees it
    /// from `headers`.
    fn serve<'a>(
        &'a self,
        call: &'a Call<'a>,
        headers: &HeaderMap,
        mut input: Input,
    ) -> impl Future<Output = (Result<Output, Status>, Accounts)> + Send + use<'a> {
        let observers = self.member.observers();
        let kind = call.method.map_or(CallKind::Unknown, CallKind::Grpc);
        let mut record = observers.begin_call(call.connection, kind, call.is_stream());
        if call.method.is_none() {
            // `Record::end` replaces the owned path of a method that does not exist.
            record.method = Cow::Owned(call.path.into());
        }

        let mut metrics = observers.metrics.grpc.start(call.path);
        let span = metrics.as_mut().and_then(|metrics| {
            let span = observers.tracer.call(call.path, headers)?;
            metrics.begin_span(span, call.connection.ends.local)
        });

        let bytes = match &input {
            Input::Whole(message) => {
                record.transferred(message.len() as u64, 0);
                message.len()
            }
            Input::Body(_) => BUFFER_BYTES,
        };

        let admitted = self.admit(call, headers, &mut record, metrics.as_ref(), bytes);
        let serving = admitted.and_then(|()| {
            let method = call.method.ok_or_else(|| unknown(call.path))?;
            input.begin(headers, metrics.as_ref())?;
            Ok(methods::dispatch(method, &self.member, call, input))
        });

        let status = &self.member.status;
        let awaits_election = status.progress.leader() == MemberId(0) && requires_leader(headers);
        let serving = calls::within(
            record,
            trace::within(span, async move {
                // Boxing keeps the futures of all other calls small.
                if awaits_election && serving.is_ok() && !Box::pin(status.has_leader()).await {
                    return Err(Error::NoLeader.into());
                }
                match call.deadline {
                    None => serving?.await,
                    // The client has left, and a timeout would still poll the service once.
                    Some(at) if at <= Instant::now() => serving.and(Err(RpcError::DEADLINE)),
                    Some(at) => timeout_at(at, serving?).await.unwrap_or_else(|_| Err(call.late())),
                }
            }),
        );

        async move {
            let (output, record) = serving.await;
            let output = match call.method {
                Some(Method::Authenticate) => output.map_err(RpcError::of_login),
                _ => output,
            };
            (output.map_err(Status::from), Accounts { record, metrics })
        }
    }

    /// Checks a call before its request is decoded, in etcd's order, and reserves `bytes` for the
    /// request.
    fn admit(
        &self,
        call: &Call<'_>,
        headers: &HeaderMap,
        record: &mut Record,
        metrics: Option<&metrics::Call>,
        bytes: usize,
    ) -> Result<(), RpcError> {
        let status = &self.member.status;
        if status.is_learner() && !call.has(Flag::Learner) {
            return Err(Error::NotSupportedForLearner.into());
        }

        let version = headers.get("client-api-version");
        let version = std::str::from_utf8(version.map_or(&[], HeaderValue::as_bytes))
            .map_err(|_| Error::InvalidClientApiVersion)?;
        self.member.observers().metrics.grpc.count_request(metrics, version);

        if let Some(redirect) = &call.redirect {
            redirect.check_stream()?;
        }
        if requires_leader(headers) && self.lacks_leader(call) {
            return Err(Error::NoLeader.into());
        }

        self.member.admission.admit_call(record.kind)?;
        // A larger message has had its memory since its first frame.
        record.reserve(bytes.min(BUFFER_BYTES), call.need(bytes))?;
        record.memory.resize(calls::CALL_BYTES + bytes);
        Ok(())
    }

    /// Returns whether a call that requires a leader is rejected at once. Whatever would close a
    /// stream also rejects a new one, so that its client does not wait here again.
    fn lacks_leader(&self, call: &Call<'_>) -> bool {
        let status = &self.member.status;
        if status.progress.leader() == MemberId(0) {
            return status.election_deadline().is_none();
        }
        // A unary call can be redirected only once it is decoded, so it is checked then.
        let is_checked = call.is_stream() || call.redirect.is_none();
        is_checked && !call.is_keep_alive() && status.progress.lateness().is_leaderless
    }

    /// Returns a future that resolves when a response stream must be closed: at its deadline, or
    /// once the member is [leaderless](member_core::lateness) if it requires a leader
    /// (`docs/internals/spec/grpc.md`, section 3.1). A watch may then be sent to another member. A
    /// keep-alive stream stays for as long as the member knows a leader.
    fn cutoff(&self, call: &Call<'_>) -> Option<BoxFuture<'static, RpcError>> {
        let status = &self.member.status;
        let leaderless = requires_leader(call.headers()).then(|| {
            let mut event = status.events.watch_leaderless();
            // The member may have become leaderless since it admitted the call.
            if status.progress.lateness().is_leaderless {
                event.mark_changed();
            }
            event
        });
        let deadline = call.deadline;
        if leaderless.is_none() && deadline.is_none() {
            return None;
        }

        let expired = async move {
            sleep_until(deadline?).await;
            Some(())
        };
        let status = status.clone();
        let is_keep_alive = call.is_keep_alive();
        let leader_lost = async move {
            let mut event = leaderless?;
            loop {
                event.changed().await.ok()?;
                if !is_keep_alive {
                    return Some(());
                }
                status.progress.wait_leader(|leader| leader == MemberId(0)).await;
                if status.progress.lateness().is_leaderless {
                    return Some(());
                }
            }
        };
        let redirect = call.redirect.clone();
        Some(Box::pin(async move {
            tokio::select! {
                biased;
                Some(()) = expired => RpcError::DEADLINE,
                Some(()) = leader_lost => {
                    let redirected = redirect.and_then(|it| it.check_watchers().err());
                    redirected.unwrap_or(Error::NoLeader.into())
                }
                else => pending().await,
            }
        }))
    }
}

pub(crate) fn requires_leader(headers: &HeaderMap) -> bool {
    headers.get("hasleader").is_some_and(|value| value == "true")
}

/// Returns the error for a path that names no method.
fn unknown(path: &str) -> RpcError {
    let is_known_service = methods::has_service(split_path(path).0);
    let text = if is_known_service { unknown_method(path) } else { unknown_service(path) };
    RpcError::new(Code::Unimplemented, text.into())
}
