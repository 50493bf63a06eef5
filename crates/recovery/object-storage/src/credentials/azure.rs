//! Keys for Azure: the account's key, a shared access signature, workload identity, an application's
//! secret, or the machine's metadata.

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use http::Method;
use object_store::{
    CredentialProvider,
    azure::{
        AzureAccessKey, AzureCredential, AzureCredentialProvider, MicrosoftAzureBuilder, split_sas,
    },
};

use super::{Fresh, Giver, Renewed, for_header, no_keys, read_file, token};
use crate::{
    options::Options,
    place::{Given, Place},
    requests::{Client, Failure},
};

/// Where the metadata of Azure's machines are.
const METADATA: &str = "http://169.254.169.254";

const ADVICE: &str = "set AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN, or add credentials-file=FILE to the \
     URL, where FILE contains the account key or SAS token";

#[derive(Debug)]
enum Source {
    /// A key or a signature.
    Variable(&'static str),
    /// A file that holds a key or a signature.
    File(PathBuf),
    /// Azure's directory gives tokens to who shows another one, or a secret.
    Directory(AzureCredentialProvider),
    Instance {
        url: String,
    },
}

/// Gives keys to requests.
#[derive(Debug)]
pub(crate) struct AzureKeys {
    source: Source,
    options: Options,
    kept: Renewed<AzureCredential>,
}

impl AzureKeys {
    /// Finds out where keys come from, and asks nobody. The error says what can be set.
    pub(crate) fn find(
        place: &Place,
        options: &Options,
        client: &Client,
    ) -> Result<AzureKeys, String> {
        const VARIABLES: [&str; 4] = [
            "AZURE_STORAGE_KEY",
            "AZURE_STORAGE_ACCOUNT_KEY",
            "AZURE_STORAGE_SAS_TOKEN",
            "AZURE_STORAGE_SAS_KEY",
        ];
        let variable = VARIABLES.into_iter().find(|name| options.variable(name).is_some());
        let variable = variable.map(Source::Variable);
        let file = place.credentials_file.clone().map(Source::File);
        let source = match place.credentials {
            Some(Given::Environment) => variable,
            Some(Given::File) => file,
            Some(Given::WebIdentity) => directory(options, client)?,
            Some(Given::Instance) => instance(place, options),
            Some(Given::Container | Given::Anonymous) => {
                let all = "environment, file, web-identity, instance or anonymous";
                return Err(format!("for az://, credentials= must be {all}"));
            }
            None => match file.or(variable) {
                Some(source) => Some(source),
                None => directory(options, client)?.or_else(|| instance(place, options)),
            },
        };
        let source = source.ok_or_else(|| {
            format!("no credentials are configured; {ADVICE}; {}", super::OF_MACHINE)
        })?;
        Ok(AzureKeys { source, options: options.clone(), kept: Renewed::default() })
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
            Source::Directory(provider) => {
                let failed = |error: object_store::Error| {
                    let why = crate::error::failure(&error)
                        .map_or(error.to_string(), |failure| failure.to_string());
                    let advice = "check AZURE_CLIENT_ID, AZURE_TENANT_ID and the credentials that the \
                         application trusts";
                    Failure::Keys(format!(
                        "failed to get credentials from Microsoft Entra ID: {why}; {advice}"
                    ))
                };
                let keys = provider.get_credential().await.map_err(failed)?;
                let AzureCredential::BearerToken(token) = &*keys else {
                    return Err(Failure::Keys(
                        "Microsoft Entra ID did not return a token".to_owned(),
                    ));
                };
                let token = for_header(token, "the token")?;
                Ok(Fresh::of_file(AzureCredential::BearerToken(token)))
            }
            Source::Instance { url } => {
                let giver = Giver::near().map_err(|error| Failure::Keys(error.to_string()))?;
                let query = "api-version=2018-02-01&resource=https%3A%2F%2Fstorage.azure.com";
                let url = format!("{url}/metadata/identity/oauth2/token");
                let answer = giver
                    .ask(Method::GET, &format!("{url}?{query}"), &[("metadata", "true")])
                    .await;
                let (token, time) =
                    answer.and_then(|answer| token(&answer)).map_err(|failure| {
                        Failure::Keys(format!(
                            "no credentials are configured, and the instance metadata service \
                             at {url} provided none ({failure}); {ADVICE}"
                        ))
                    })?;
                Ok(Fresh::lasting(AzureCredential::BearerToken(token), time))
            }
        }
    }
}

#[async_trait]
impl CredentialProvider for AzureKeys {
    type Credential = AzureCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AzureCredential>> {
        self.kept.get(self.fetch()).await.map_err(no_keys)
    }
}

fn directory(options: &Options, client: &Client) -> Result<Option<Source>, String> {
    let (Some(id), Some(tenant)) =
        (options.variable("AZURE_CLIENT_ID"), options.variable("AZURE_TENANT_ID"))
    else {
        return Ok(None);
    };
    let builder = MicrosoftAzureBuilder::new()
        .with_account("none")
        .with_container_name("none")
        .with_client_id(id)
        .with_tenant_id(tenant)
        .with_http_connector(client.clone());
    let file = options.variable("AZURE_FEDERATED_TOKEN_FILE");
    let builder = match (file, options.variable("AZURE_CLIENT_SECRET")) {
        (Some(file), _) => builder.with_federated_token_file(file),
        (None, Some(secret)) => builder.with_client_secret(secret),
        (None, None) => return Ok(None),
    };
    let builder = match options.variable("AZURE_AUTHORITY_HOST") {
        Some(host) => builder.with_authority_host(host.trim_end_matches('/')),
        None => builder,
    };
    let store = builder.build();
    let store = store.map_err(|_| {
        "AZURE_CLIENT_ID and the related variables are not a valid configuration".to_owned()
    })?;
    Ok(Some(Source::Directory(store.credentials().clone())))
}

fn instance(place: &Place, options: &Options) -> Option<Source> {
    let given = options.variable("AZURE_POD_IDENTITY_AUTHORITY_HOST");
    let url = given.or(super::asks_metadata(place, options).then_some(METADATA))?;
    Some(Source::Instance { url: url.trim_end_matches('/').to_owned() })
}

/// An account's key, which is base 64, or a signature, which is the query of a URL.
fn credential(text: &str, what: &str) -> Result<AzureCredential, Failure> {
    let text = for_header(text, what)?;
    let bad = || Failure::Keys(format!("{what} is neither a storage account key nor a SAS token"));
    if text.contains("sig=") {
        let pairs = split_sas(&text).map_err(|_| bad())?;
        return Ok(AzureCredential::SASToken(pairs));
    }
    Ok(AzureCredential::AccessKey(AzureAccessKey::try_new(&text).map_err(|_| bad())?))
}
