//! Serves `/debug/vars` and `/debug/pprof/` (`docs/internals/spec/http.md`, section 1).

use api::ids::MemberId;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use http_stack::{
    Incoming,
    reply::{go_error, reply},
};
use member_runtime::telemetry::profile::{HeapPart, Memory, Page};
use serde_json::{Map, Value, json};
use tonic::body::Body;

use member_runtime::{disk::StoreHandle, telemetry::metrics::open_files_max};

/// The size limit of a request for symbol names.
const SYMBOLS_BYTES_MAX: usize = 1 << 20;

const TEXT: &str = "text/plain; charset=utf-8";

/// Serves a path below `/debug/`, and profiles only if `pprof` is set. Returns any other request as
/// the error.
#[expect(clippy::result_large_err, reason = "the request is only handed back")]
pub(super) async fn route(
    handle: &StoreHandle,
    pprof: bool,
    request: Request<Incoming>,
) -> Result<Response<Body>, Request<Incoming>> {
    if request.uri().path() == "/debug/vars" {
        return Ok(reply(StatusCode::OK, "application/json; charset=utf-8", variables(handle)));
    }
    let name = request.uri().path().strip_prefix("/debug/pprof/").map(str::to_owned);
    match name {
        Some(name) if pprof => Ok(pprof_page(handle, &name, request).await),
        _ => Err(request),
    }
}

async fn pprof_page(
    handle: &StoreHandle,
    name: &str,
    request: Request<Incoming>,
) -> Response<Body> {
    if name == "profile" && executor::is_embedded() {
        let text = "an embedded member cannot take a CPU profile, which needs a signal handler";
        return refused(StatusCode::NOT_IMPLEMENTED, text);
    }

    let query = request.uri().query().unwrap_or_default().to_owned();
    let symbols = match name {
        "symbol" if request.method() == Method::POST => {
            match Limited::new(request.into_body(), SYMBOLS_BYTES_MAX).collect().await {
                Ok(body) => String::from_utf8_lossy(&body.to_bytes()).into_owned(),
                Err(error) => return refused(StatusCode::BAD_REQUEST, &error.to_string()),
            }
        }
        "symbol" => query.clone(),
        _ => {
            drop(request);
            String::new()
        }
    };

    let unflushed = HeapPart {
        name: "heap.unflushed_changes",
        objects: handle.window.pending_ops(),
        bytes: handle.window.pending_bytes(),
    };
    let page = tokio::select! {
        biased;
        page = member_runtime::telemetry::profile::page(name, &query, symbols, unflushed) => page,
        () = handle.status.progress.wait_stopping(), if name == "profile" => {
            Page::Refused(StatusCode::SERVICE_UNAVAILABLE, "the profile was cancelled because the member is shutting down".to_owned())
        }
    };

    match page {
        Page::Html(page) => reply(StatusCode::OK, "text/html; charset=utf-8", page),
        Page::Text(text) => reply(StatusCode::OK, TEXT, text),
        Page::Profile(profile) => attachment(name, profile),
        Page::Refused(status, text) => refused(status, &text),
    }
}

fn refused(status: StatusCode, text: &str) -> Response<Body> {
    let mut response = go_error(status, text);
    response.headers_mut().insert("x-go-pprof", HeaderValue::from_static("1"));
    response
}

fn attachment(name: &str, bytes: Vec<u8>) -> Response<Body> {
    let mut response = reply(StatusCode::OK, "application/octet-stream", bytes);
    let file = format!("attachment; filename=\"{name}\"");
    let file = HeaderValue::from_str(&file).expect("names of profiles are plain");
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_DISPOSITION, file);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Formats the variables as Go's expvar does: one per line, sorted by name.
fn variables(handle: &StoreHandle) -> String {
    let line: Vec<String> =
        std::env::args_os().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let variables = [
        ("cmdline", json!(line)),
        ("file_descriptor_limit", json!(open_files_max().unwrap_or(0))),
        ("memstats", memory()),
        ("raft.status", raft_status(handle)),
    ];
    let lines: Vec<String> =
        variables.iter().map(|(name, value)| format!("{}: {value}", json!(name))).collect();
    format!("{{\n{}\n}}\n", lines.join(",\n"))
}

/// Returns those of Go's memory statistics that have an equivalent here.
fn memory() -> Value {
    let memory = Memory::now();
    let in_use = memory.in_use;
    let private = memory.private;
    json!({"Alloc": in_use, "HeapAlloc": in_use, "HeapInuse": in_use, "HeapIdle": memory.idle(),
           "HeapSys": private, "Sys": private})
}

fn raft_status(handle: &StoreHandle) -> Value {
    let progress = &handle.status.progress;
    let leader = progress.leader();
    let state = match leader {
        leader if leader == handle.status.member => "StateLeader",
        _ if handle.status.is_learner() => "StateFollower",
        MemberId(0) => "StateCandidate",
        _ => "StateFollower",
    };
    json!({
        "id": handle.status.member.to_string(),
        "term": progress.term().0,
        "commit": progress.committed().0,
        "lead": leader.to_string(),
        "raftState": state,
        "applied": progress.applied().0,
        "progress": Map::new(),
        "leadtransferee": "0",
    })
}
