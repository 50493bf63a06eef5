//! Credentials for Azure: an account key, a SAS token, a connection string, workload identity, an
//! application's secret, or the instance metadata service.

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use http::Request;
use object_store::{
    CredentialProvider,
    azure::{
        AzureAccessKey, AzureCredential, AzureCredentialProvider, MicrosoftAzureBuilder, split_sas,
    },
};

use super::{Fresh, Issuer, Renewed, for_header, no_keys, read_file, reason};
use crate::{
    options::Options,
    place::{Given, Place},
    requests::{Client, Failure},
    setup_error::SetupError,
};

const METADATA: &str = "http://169.254.169.254";

const CONNECTION: &str = "AZURE_STORAGE_CONNECTION_STRING";

const ADVICE: &str = "set AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN, or add credentials-file=FILE to the \
     URL, where FILE contains the account key or SAS token";

#[derive(Debug)]
enum Source {
    /// A variable that holds a key, a SAS token or a connection string.
    Variable(&'static str),
    /// A file that holds any of these.
    File(PathBuf),
    /// Microsoft Entra ID, which issues tokens in exchange for another token or a secret.
    Directory(AzureCredentialProvider),
    Instance {
        url: String,
    },
}

#[derive(Debug)]
pub(crate) struct AzureKeys {
    source: Source,
    options: Options,
    kept: Renewed<AzureCredential>,
}

impl AzureKeys {
    /// Selects the source without sending a request. The error lists the settings to try.
    pub(crate) fn find(place: &Place, options: &Options) -> Result<AzureKeys, SetupError> {
        const VARIABLES: [&str; 4] = [
            "AZURE_STORAGE_KEY",
            "AZURE_STORAGE_ACCOUNT_KEY",
            "AZURE_STORAGE_SAS_TOKEN",
            "AZURE_STORAGE_SAS_KEY",
        ];
        let variable = VARIABLES.into_iter().find(|name| options.variable(name).is_some());
        let variable = variable.map(Source::Variable);
        let connection = options.variable(CONNECTION).map(|_| Source::Variable(CONNECTION));
        let file = place.credentials_file.clone().map(Source::File);

        let source = match place.credentials {
            Some(Given::Environment) => variable.or(connection),
            Some(Given::File) => file,
            Some(Given::WebIdentity) => directory(place, options)?,
            Some(Given::Instance) => instance(place, options),
            Some(Given::Container | Given::Anonymous) => {
                return Err(SetupError::UnsupportedCredentials("az"));
            }
            None => match file.or(variable) {
                Some(source) => Some(source),
                None => {
                    directory(place, options)?.or_else(|| instance(place, options)).or(connection)
                }
            },
        };

        let source = source.ok_or(SetupError::NoCredentials { advice: ADVICE })?;
        Ok(AzureKeys { source, options: options.clone(), kept: Renewed::default() })
    }

    /// Returns the account and the endpoint that the source names, if it is a connection string.
    pub(crate) fn location(&self) -> (Option<String>, Option<String>) {
        let text = match &self.source {
            Source::Variable(name) => self.options.variable(name).map(str::to_owned),
            Source::File(path) => read_file(path).ok(),
            Source::Directory(_) | Source::Instance { .. } => None,
        };
        let text = bare(text.as_deref().unwrap_or_default());
        let account = setting(text, "AccountName");
        let endpoint = setting(text, "BlobEndpoint").map(str::to_owned).or_else(|| {
            let scheme = setting(text, "DefaultEndpointsProtocol").unwrap_or("https");
            let suffix = setting(text, "EndpointSuffix").unwrap_or("core.windows.net");
            Some(format!("{scheme}://{}.blob.{suffix}", account?))
        });
        // A connection string with a SAS token names the account only in its endpoint.
        let of_endpoint = || endpoint.as_deref()?.split_once("://")?.1.split('.').next();
        (account.or_else(of_endpoint).map(str::to_owned), endpoint)
    }

    async fn fetch(&self) -> Result<Fresh<AzureCredential>, Failure> {
        match &self.source {
            Source::Variable(name) => {
                let text = self.options.variable(name).unwrap_or_default();
                Ok(Fresh::of_file(credential(text, name)?))
            }
            Source::File(path) => {
                let keys = credential(&read_file(path)?, &path.display().to_string())?;
                Ok(Fresh::of_file(keys))
            }
            Source::Directory(provider) => directory_token(provider).await,
            Source::Instance { url } => self.instance_token(url).await,
        }
    }

    async fn instance_token(&self, url: &str) -> Result<Fresh<AzureCredential>, Failure> {
        let mut query =
            "api-version=2018-02-01&resource=https%3A%2F%2Fstorage.azure.com".to_owned();
        // On a machine with several identities, the variable selects one. Together with a
        // secret or a token file, it names an application instead.
        let of_application = ["AZURE_CLIENT_SECRET", "AZURE_FEDERATED_TOKEN_FILE"]
            .iter()
            .any(|name| self.options.variable(name).is_some());
        if let Some(id) = self.options.variable("AZURE_CLIENT_ID")
            && !of_application
        {
            query += "&client_id=";
            query.extend(url::form_urlencoded::byte_serialize(id.as_bytes()));
        }

        let url = format!("{url}/metadata/identity/oauth2/token");
        let request = Request::get(format!("{url}?{query}")).header("metadata", "true");
        let (token, time) = Issuer::instance_token(request, &url, ADVICE).await?;
        Ok(Fresh::lasting(AzureCredential::BearerToken(token), time))
    }
}

#[async_trait]
impl CredentialProvider for AzureKeys {
    type Credential = AzureCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AzureCredential>> {
        self.kept.get(self.fetch()).await.map_err(no_keys)
    }
}

fn directory(place: &Place, options: &Options) -> Result<Option<Source>, SetupError> {
    let (Some(id), Some(tenant)) =
        (options.variable("AZURE_CLIENT_ID"), options.variable("AZURE_TENANT_ID"))
    else {
        return Ok(None);
    };

    let builder = MicrosoftAzureBuilder::new()
        .with_account("none")
        .with_container_name("none")
        .with_client_id(id)
        .with_tenant_id(tenant);
    let file = options.variable("AZURE_FEDERATED_TOKEN_FILE");
    let builder = match (file, options.variable("AZURE_CLIENT_SECRET")) {
        (Some(file), _) => builder.with_federated_token_file(file),
        (None, Some(secret)) => builder.with_client_secret(secret),
        (None, None) => return Ok(None),
    };

    let host = options.variable("AZURE_AUTHORITY_HOST");
    let client = Client::of(place, host.unwrap_or("https://"), options)?;
    let builder = builder
        .with_retry(crate::store::no_retries())
        .with_http_connector(Issuer { client, limit: super::FETCH_LIMIT });
    let builder = match host {
        Some(host) => builder.with_authority_host(host.trim_end_matches('/')),
        None => builder,
    };

    let store = builder.build();
    let store = store.map_err(|_| SetupError::InvalidApplication)?;
    Ok(Some(Source::Directory(store.credentials().clone())))
}

async fn directory_token(
    provider: &AzureCredentialProvider,
) -> Result<Fresh<AzureCredential>, Failure> {
    let failed = |error: object_store::Error| {
        let why = reason(&error);
        let advice = "check AZURE_CLIENT_ID, AZURE_TENANT_ID and the credentials that the \
                         application trusts";
        Failure::Keys(format!("failed to get credentials from Microsoft Entra ID: {why}; {advice}"))
    };
    let keys = provider.get_credential().await.map_err(failed)?;

    let AzureCredential::BearerToken(token) = &*keys else {
        return Err(Failure::Keys("Microsoft Entra ID did not return a token".to_owned()));
    };
    let token = for_header(token, "the token")?;
    Ok(Fresh::of_library(AzureCredential::BearerToken(token)))
}

fn instance(place: &Place, options: &Options) -> Option<Source> {
    let given = options.variable("AZURE_POD_IDENTITY_AUTHORITY_HOST");
    let url = given.or(super::asks_metadata(place, options).then_some(METADATA))?;
    Some(Source::Instance { url: url.trim_end_matches('/').to_owned() })
}

/// Returns one value from a connection string, which has the form `Name=value;Name=value`.
fn setting<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = text.split(';').filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

/// Removes the name of a variable and the quotes from a secret that was copied from a script.
fn bare(text: &str) -> &str {
    let text = text.trim().trim_start_matches("export ");
    let assigned = text.split_once('=').filter(|(name, _)| name.starts_with("AZURE_"));
    assigned.map_or(text, |(_, value)| value).trim_matches(['"', '\'', ' '])
}

/// Parses an account key in Base64, a SAS token or its URL, or a connection string that contains a
/// key or a token.
fn credential(text: &str, what: &str) -> Result<AzureCredential, Failure> {
    let is_repeated = |name: &str| text.to_ascii_lowercase().matches(name).count() > 1;
    if is_repeated("accountkey=") || is_repeated("sharedaccesssignature=") {
        return Err(Failure::Keys(format!(
            "{what} holds several connection strings; keep only one"
        )));
    }
    let secret = setting(text, "AccountKey").or(setting(text, "SharedAccessSignature"));
    let text = for_header(bare(secret.unwrap_or(text)), what)?;
    let bad = || {
        Failure::Keys(format!(
            "{what} is not a valid storage account key, SAS token or connection string"
        ))
    };
    // A key can end with `sig==`, but only a SAS token has a parameter of that name.
    if text.split(['?', '&']).any(|parameter| parameter.starts_with("sig=")) {
        let query = text.split_once('?').map_or(&*text, |(_url, query)| query);
        let pairs = split_sas(query).map_err(|_| bad())?;
        // Any other text would be sent to the server as a part of the token.
        let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if !pairs.iter().all(|(name, _)| is_name(name)) {
            return Err(bad());
        }
        return Ok(AzureCredential::SASToken(pairs));
    }
    Ok(AzureCredential::AccessKey(AzureAccessKey::try_new(&text).map_err(|_| bad())?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_parameters_of_a_sas_token_are_sent() {
        let pairs = [("sv", "1"), ("sig", "x=")].map(|(name, value)| (name.into(), value.into()));
        for text in [
            "?sv=1&sig=x%3D\n",
            "\"sv=1&sig=x%3D\"\n",
            "https://a.blob.core.windows.net/b?sv=1&sig=x%3D",
            "AZURE_STORAGE_SAS_TOKEN=sv=1&sig=x%3D",
            "export AZURE_STORAGE_SAS_TOKEN='?sv=1&sig=x%3D'",
            "\"BlobEndpoint=https://a/;SharedAccessSignature=sv=1&sig=x%3D\"",
        ] {
            let token = credential(text, "the file").unwrap();
            assert_eq!(token, AzureCredential::SASToken(pairs.to_vec()), "{text}");
        }
        let error = credential("token: sv=1&sig=x", "the file").unwrap_err().to_string();
        assert!(error.contains("is not a valid"), "{error}");
    }

    #[test]
    fn a_second_connection_string_is_refused() {
        for one in ["AccountName=a;AccountKey=aw==;\n", "SharedAccessSignature=sv=1&sig=x;\n"] {
            assert!(credential(one, "the file").is_ok());
            let error = credential(&one.repeat(2), "the file").unwrap_err().to_string();
            assert!(error.contains("several connection strings"), "{error}");
        }
    }
}
