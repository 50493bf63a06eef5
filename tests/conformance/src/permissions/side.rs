//! Sends calls to one of the two servers with its users' tokens, and normalizes the responses.

use std::collections::HashMap;

use anyhow::{Result, bail};
use api::etcdserverpb as pb;
use bytes::Bytes;
use prost::Message;
use tonic::{Code, Status};

use super::draw::{Call, USERS};
use crate::{
    authentication::{add_user, enable},
    client::Client,
    member::Member,
    wire,
};

pub(super) struct Side {
    client: Client,
    tokens: HashMap<String, String>,
}

impl Side {
    /// Adds the users and enables authentication.
    pub(super) async fn new(member: &Member) -> Result<Side> {
        let mut client = member.client().await;
        for user in USERS {
            add_user(&mut client, user).await?;
        }
        enable(&mut client).await?;
        Ok(Side { client, tokens: HashMap::new() })
    }

    /// Sends a call, and returns its response or error status as text. Fails only if the server is
    /// unreachable.
    pub(super) async fn send(&mut self, call: &Call) -> Result<String> {
        let channel = self.client.channel.clone();
        let path = format!("/etcdserverpb.{}", call.method);
        let token = self.tokens.get(call.user).map(String::as_str);
        let response = wire::call(channel, &path, call.body.clone(), call.streams(), token).await;
        match response.map(Option::unwrap_or_default) {
            Ok(body) if call.method == "Auth/Authenticate" => {
                let token = pb::AuthenticateResponse::decode(body)?.token;
                self.tokens.insert(call.user.to_owned(), token);
                Ok("logged in".to_owned())
            }
            Ok(body) => comparable(call.method, body),
            Err(status) => refusal(&status),
        }
    }
}

/// Formats a response without the parts that may differ between servers: IDs, terms, the remaining
/// TTL of a lease, and the order of its keys.
fn comparable(method: &str, body: Bytes) -> Result<String> {
    fn tidy(header: &mut Option<pb::ResponseHeader>) {
        let revision = header.map_or(0, |header| header.revision);
        *header = Some(pb::ResponseHeader { revision, ..Default::default() });
    }
    macro_rules! shown {
        ($message:ty) => {{
            let mut response = <$message>::decode(body)?;
            tidy(&mut response.header);
            format!("{response:?}")
        }};
    }
    Ok(match method {
        "KV/Range" => shown!(pb::RangeResponse),
        "KV/Put" => shown!(pb::PutResponse),
        "KV/DeleteRange" => shown!(pb::DeleteRangeResponse),
        "KV/Txn" => shown!(pb::TxnResponse),
        "KV/RangeStream" => {
            let mut response = pb::RangeStreamResponse::decode(body)?.range_response;
            response.iter_mut().for_each(|response| tidy(&mut response.header));
            format!("{response:?}")
        }
        "Watch/Watch" => shown!(pb::WatchResponse),
        "Lease/LeaseTimeToLive" => {
            let mut response = pb::LeaseTimeToLiveResponse::decode(body)?;
            tidy(&mut response.header);
            response.ttl = response.ttl.signum();
            response.keys.sort();
            format!("{response:?}")
        }
        "Lease/LeaseKeepAlive" => shown!(pb::LeaseKeepAliveResponse),
        "Auth/RoleGet" => shown!(pb::AuthRoleGetResponse),
        "Auth/UserGet" => shown!(pb::AuthUserGetResponse),
        _ => "done".to_owned(),
    })
}

fn refusal(status: &Status) -> Result<String> {
    let gone = matches!(status.code(), Code::Unavailable | Code::Cancelled);
    if gone || status.message().contains("transport error") {
        bail!("the server does not answer: {status}");
    }
    Ok(format!("{:?}: {}", status.code(), status.message()))
}
