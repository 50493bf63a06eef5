//! The v2 `cluster-health` command.

use std::time::Duration;

use http::Method;
use serde_json::Value;

use crate::v2::{
    Context,
    error::{Code, Error, Exit, Outcome},
    members::{self, Member},
    print_line,
    settings::{cluster_as_given, transport},
    transport::{HttpRequest, Transport},
    url,
};

/// The time between two checks with `--forever`.
const PAUSE: Duration = Duration::from_secs(10);

pub(crate) fn cluster_health(context: &Context) -> Outcome {
    let transport =
        transport(context).map_err(|why| Exit::error(Code::Server, &Error::Other(why)))?;
    let cluster = cluster_as_given(context, transport)?;
    let forever = context.flags.bool("forever");
    if forever {
        cluster.transport.exit_on_interrupt();
    }
    cluster.log_endpoints();
    let members = match members::list(&cluster, None) {
        Ok(members) => members,
        Err(error) => {
            print_line("cluster may be unhealthy: failed to list members")?;
            return Err(Exit::error(Code::Server, &error));
        }
    };
    loop {
        let mut healthy = 0;
        for member in &members {
            healthy += usize::from(is_healthy(&cluster.transport, member)?);
        }
        let all = healthy == members.len();
        print_line(match healthy {
            _ if all => "cluster is healthy",
            0 => "cluster is unavailable",
            _ => "cluster is degraded",
        })?;
        if !forever {
            let failed = Exit::new(Code::NotHealthy as u8, String::new());
            return if all { Ok(()) } else { Err(failed) };
        }
        print_line("\nnext check after 10 second...\n")?;
        std::thread::sleep(PAUSE);
    }
}

/// Tries a member's client URLs in turn, and prints the first result.
fn is_healthy(transport: &Transport, member: &Member) -> Result<bool, Exit> {
    let id = &member.id;
    if member.client_urls.is_empty() {
        print_line(format!("member {id} is unreachable: no available published client urls"))?;
        return Ok(false);
    }
    for url in &member.client_urls {
        match health(transport, url) {
            Ok(true) => {
                print_line(format!("member {id} is healthy: got healthy result from {url}"))?;
                return Ok(true);
            }
            Ok(false) => {
                print_line(format!("member {id} is unhealthy: got unhealthy result from {url}"))?;
                return Ok(false);
            }
            Err(why) => {
                print_line(format!("failed to check the health of member {id} on {url}: {why}"))?;
            }
        }
    }
    let urls = member.client_urls.join(" ");
    print_line(format!("member {id} is unreachable: [{urls}] are all unreachable"))?;
    Ok(false)
}

/// Queries `/health`, whose `health` field may be a string or a boolean.
fn health(transport: &Transport, client_url: &str) -> Result<bool, String> {
    let target = format!("{client_url}/health");
    let url = url::parse(&target)?;
    let request = HttpRequest {
        method: Method::GET,
        host: url.host.clone(),
        url,
        content_type: "",
        authorization: String::new(),
        body: None,
    };
    let response = transport.exchange(&request, None, None, &mut false);
    let response =
        response.map_err(|error| format!("Get {}: {error}", go_text::quote::quote(&target)))?;
    let body: Value = response.json().map_err(|error| error.to_string())?;
    let field = body
        .as_object()
        .and_then(|object| object.iter().find(|(name, _)| name.eq_ignore_ascii_case("health")));
    Ok(field.is_some_and(|(_, value)| value == "true" || value == &Value::Bool(true)))
}
