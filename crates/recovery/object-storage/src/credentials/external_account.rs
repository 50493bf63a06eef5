//! Google's workload identity federation (AIP-4117), which the library does not support: a token from
//! another identity provider is exchanged for an access token.

use std::time::Duration;

use chrono::{DateTime, Utc};
use http::Request;
use serde_json::Value;
use url::form_urlencoded;

use super::{Issuer, for_header, json, read_file, token};
use crate::{options::Options, requests::Failure};

const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

/// Returns an access token and its lifetime, given the contents of an `external_account` file.
pub(super) async fn access_token(
    account: &Value,
    options: &Options,
) -> Result<(String, Duration), Failure> {
    let subject = subject_token(&account["credential_source"], options).await?;
    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange")
        .append_pair("requested_token_type", "urn:ietf:params:oauth:token-type:access_token")
        .append_pair("scope", SCOPE)
        .append_pair("audience", field(account, "audience")?)
        .append_pair("subject_token_type", field(account, "subject_token_type")?)
        .append_pair("subject_token", subject.trim())
        .finish();
    let url = field(account, "token_url")?;
    let request = Request::post(url).header("content-type", "application/x-www-form-urlencoded");
    let federated = token(&Issuer::remote(url, None, options)?.request(request, form).await?)?;

    let Some(url) = account["service_account_impersonation_url"].as_str() else {
        return Ok(federated);
    };
    let request = Request::post(url)
        .header("authorization", format!("Bearer {}", federated.0))
        .header("content-type", "application/json");
    let body = format!(r#"{{"scope":["{SCOPE}"]}}"#);
    let response = json(&Issuer::remote(url, None, options)?.request(request, body).await?)?;
    let expires = DateTime::parse_from_rfc3339(field(&response, "expireTime")?).ok();
    let lifetime = expires.and_then(|expires| (expires.to_utc() - Utc::now()).to_std().ok());
    Ok((for_header(field(&response, "accessToken")?, "the token")?, lifetime.unwrap_or_default()))
}

/// Reads the other provider's token from a file or a URL.
async fn subject_token(source: &Value, options: &Options) -> Result<String, Failure> {
    let text = match (source["file"].as_str(), source["url"].as_str()) {
        (Some(file), _) => read_file(file.as_ref())?,
        (None, Some(url)) if source["environment_id"].is_null() => {
            let mut request = Request::get(url);
            for (name, value) in source["headers"].as_object().into_iter().flatten() {
                request = request.header(name, value.as_str().unwrap_or_default());
            }
            let body = Issuer::remote(url, None, options)?.request(request, String::new()).await?;
            String::from_utf8_lossy(&body).into_owned()
        }
        _ => {
            let text = "credential_source must name a file or a URL; AWS, executable and \
                        certificate sources are not supported";
            return Err(Failure::Keys(text.to_owned()));
        }
    };
    if source["format"]["type"] != "json" {
        return Ok(text);
    }
    let name = field(&source["format"], "subject_token_field_name")?;
    field(&json(text.as_bytes())?, name).map(str::to_owned)
}

fn field<'a>(object: &'a Value, name: &str) -> Result<&'a str, Failure> {
    object[name].as_str().ok_or_else(|| Failure::Keys(format!("the field {name} is missing")))
}
