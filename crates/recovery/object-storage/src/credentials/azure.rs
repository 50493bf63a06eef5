//! Credentials for Azure: an account key, a SAS token, a connection string, workload identity, an
//! application's secret, or the instance metadata service.
//!
//! Connection strings are parsed here, because neither library returns their endpoint.

use object_store::azure::{AzureAccessKey, AzureCredential, split_sas};
use reqsign_azure_storage::{
    ClientSecretCredentialProvider as ClientSecret, Credential, ImdsCredentialProvider as Instance,
    WorkloadIdentityCredentialProvider as WorkloadIdentity,
};

use super::{Access, Fresh, access::read_file, for_header, no_instance_credentials};
use crate::{
    options::Options,
    place::{Given, Place},
    requests::SendError,
    setup_error::SetupError,
};

const METADATA: &str = "http://169.254.169.254";

const CONNECTION: &str = "AZURE_STORAGE_CONNECTION_STRING";
const VARIABLES: [&str; 4] = [
    "AZURE_STORAGE_KEY",
    "AZURE_STORAGE_ACCOUNT_KEY",
    "AZURE_STORAGE_SAS_TOKEN",
    "AZURE_STORAGE_SAS_KEY",
];

const ADVICE: &str = "set AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN, or add \
    credentials-file=FILE to the URL, where FILE contains the account key or SAS token";

pub(crate) enum Source {
    /// A variable that holds a key, a SAS token or a connection string.
    Variable(&'static str),
    /// A file that holds any of these.
    File(String),
    WorkloadIdentity,
    ClientSecret,
    Instance {
        url: String,
    },
}

/// Selects the source without sending a request. The error lists the settings to try.
pub(crate) fn find(place: &Place, options: &Options) -> Result<Source, SetupError> {
    let has = |name: &str| options.variable(name).is_some();
    let variable = VARIABLES.into_iter().find(|name| has(name)).map(Source::Variable);
    let connection = has(CONNECTION).then_some(Source::Variable(CONNECTION));
    let file = place.credentials_file.clone().map(Source::File);
    let application = application(options);
    let application = application.filter(|_| has("AZURE_CLIENT_ID") && has("AZURE_TENANT_ID"));
    let instance = super::metadata(place, options, "AZURE_POD_IDENTITY_AUTHORITY_HOST", METADATA)
        .map(|host| Source::Instance { url: format!("{host}/metadata/identity/oauth2/token") });

    let source = match place.credentials {
        Some(Given::Environment) => variable.or(connection),
        Some(Given::File) => file,
        Some(Given::WebIdentity) => application,
        Some(Given::Instance) => instance,
        Some(Given::Container | Given::Anonymous) => {
            return Err(SetupError::UnsupportedCredentials("az"));
        }
        None => file.or(variable).or(application).or(instance).or(connection),
    };
    source.ok_or(SetupError::NoCredentials { advice: ADVICE })
}

/// Returns how an application proves its identity to Microsoft Entra ID.
fn application(options: &Options) -> Option<Source> {
    let federated =
        options.variable("AZURE_FEDERATED_TOKEN_FILE").map(|_| Source::WorkloadIdentity);
    federated.or(options.variable("AZURE_CLIENT_SECRET").map(|_| Source::ClientSecret))
}

impl Source {
    /// Returns the account and the endpoint that the source names, if it is a connection string.
    pub(crate) fn location(&self, options: &Options) -> (Option<String>, Option<String>) {
        let text = match self {
            Source::Variable(name) => options.variable(name).map(str::to_owned),
            Source::File(path) => read_file(path).ok(),
            Source::WorkloadIdentity | Source::ClientSecret | Source::Instance { .. } => None,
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
}

impl super::Source for Source {
    type Keys = AzureCredential;

    async fn fetch(&self, access: &Access) -> Result<Fresh<AzureCredential>, SendError> {
        let refused = |why| {
            SendError::Keys(format!(
                "failed to get credentials from Microsoft Entra ID: {why}; check AZURE_CLIENT_ID, \
                 AZURE_TENANT_ID and the credentials that the application trusts"
            ))
        };
        let issued = match self {
            Source::Variable(name) => {
                let text = access.options().variable(name).unwrap_or_default();
                return Ok(Fresh::new(credential(text, name)?, None));
            }
            Source::File(path) => {
                return Ok(Fresh::new(credential(&read_file(path)?, path)?, None));
            }
            Source::WorkloadIdentity => access.ask(&WorkloadIdentity::new()).await.map_err(refused),
            Source::ClientSecret => access.ask(&ClientSecret::new()).await.map_err(refused),
            Source::Instance { url } => instance_token(url, access.clone()).await,
        };

        let Credential::BearerToken { token, expires_in } = issued? else {
            unreachable!("these providers issue only bearer tokens");
        };
        let token = for_header(&token, "the access token")?;
        Ok(Fresh::new(AzureCredential::BearerToken(token), expires_in))
    }
}

async fn instance_token(url: &str, mut access: Access) -> Result<Credential, SendError> {
    // On a machine with several identities, the variable selects one. Together with a secret or a
    // token file, it names an application instead.
    if application(access.options()).is_some() {
        access.trust.options = access.trust.options.with("AZURE_CLIENT_ID", "");
    }
    let token = access.ask(&Instance::new().with_endpoint(url)).await;
    token.map_err(|why| no_instance_credentials(url, &why, ADVICE))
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
fn credential(text: &str, what: &str) -> Result<AzureCredential, SendError> {
    let is_repeated = |name: &str| text.to_ascii_lowercase().matches(name).count() > 1;
    if is_repeated("accountkey=") || is_repeated("sharedaccesssignature=") {
        return Err(SendError::Keys(format!(
            "{what} holds several connection strings; keep only one"
        )));
    }
    let secret = setting(text, "AccountKey").or(setting(text, "SharedAccessSignature"));
    let text = for_header(bare(secret.unwrap_or(text)), what)?;
    let bad = || {
        SendError::Keys(format!(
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
    fn the_endpoint_of_a_connection_string_follows_from_its_suffix() {
        let text = "DefaultEndpointsProtocol=https;AccountName=a;EndpointSuffix=test";
        let options = Options::default().with(CONNECTION, text);
        let (account, endpoint) = Source::Variable(CONNECTION).location(&options);
        assert_eq!([account.unwrap(), endpoint.unwrap()], ["a", "https://a.blob.test"]);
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
