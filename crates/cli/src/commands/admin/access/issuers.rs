//! `willow access issuer` and `willow access provider`: who vouches for programs and for people.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use clap::Subcommand;
use willow_api::{access::PutIssuerRequest, login::PutProviderRequest};
use willow_client::Client;

use crate::{
    args,
    output::{Output, failure::Failure},
};

#[derive(Subcommand)]
pub(crate) enum IssuerVerb {
    /// Create or replace an issuer
    Put {
        /// Issuer name, such as github
        name: String,
        /// The `iss` claim of its tokens
        #[arg(long)]
        url: String,
        /// The `aud` claim that tokens for this cluster must have
        #[arg(long)]
        audience: String,
        /// URL from which the servers fetch its public keys (JWKS)
        #[arg(long, value_name = "URL", required_unless_present = "keys_file", conflicts_with = "keys_file")]
        keys_url: Option<String>,
        /// File with its public keys (a JSON Web Key Set), if the servers cannot fetch them. Run the command again
        /// after each key rotation
        #[arg(long, value_name = "FILE")]
        keys_file: Option<PathBuf>,
    },
    /// Delete an issuer; its tokens are no longer accepted
    Delete {
        /// Issuer name
        name: String,
    },
}

#[derive(Subcommand)]
pub(crate) enum ProviderVerb {
    /// Create a provider, or replace all its settings
    Put(Box<NewProvider>),
    /// Delete a provider; all its logins end immediately
    Delete {
        /// Provider name
        name: String,
    },
}

#[derive(clap::Args)]
pub(crate) struct NewProvider {
    /// Provider name, such as acme
    name: String,
    /// Issuer URL; the server discovers the remaining configuration from it
    #[arg(long)]
    url: String,
    /// Client id of this cluster at the provider
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// File with the client secret, if the provider requires one
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// Display name for the "Log in with …" button [default: the provider name]
    #[arg(long, value_name = "TEXT")]
    label: Option<String>,
    /// Scopes to request in addition to openid [default: email,profile, and groups if the provider offers it]
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',')]
    scopes: Vec<String>,
    /// Claim that contains the user's name [default: email]
    #[arg(long, value_name = "CLAIM")]
    name_claim: Option<String>,
    /// Claim that contains the user's groups, such as realm_access.roles [default: groups]
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// Lifetime of a login [default: 12h]
    #[arg(long, value_name = "DURATION", value_parser = args::duration)]
    lifetime: Option<Duration>,
}

pub(super) async fn change_provider(client: &Client, verb: ProviderVerb, output: &Output) -> Result<(), Failure> {
    let new = match verb {
        ProviderVerb::Put(new) => *new,
        ProviderVerb::Delete { name } => return Ok(client.delete_provider(&name).await.map(drop)?),
    };
    let NewProvider { name, url, client_id, client_secret_file, label, scopes, name_claim, groups_claim, lifetime } =
        new;
    let client_secret = client_secret_file.as_deref().map(read_secret).transpose()?;
    let lifetime_ms = lifetime.map(args::ms);
    let request =
        PutProviderRequest { url, client_id, client_secret, label, scopes, name_claim, groups_claim, lifetime_ms };
    output.one(&client.put_provider(&name, &request).await?)?;
    eprintln!(
        "the provider must accept two redirect URIs: the address of the console, and http://127.0.0.1:7077/callback"
    );
    eprintln!("to grant permissions to a group: willow access create NAME --group GROUP --allow reader");
    Ok(())
}

fn read_secret(file: &Path) -> Result<String, Failure> {
    match willow_input::text::read(file).with_context(|| file.display().to_string())?.trim() {
        "" => Err(Failure::usage(format!("{} is empty; write the client secret into it", file.display()))),
        secret => Ok(secret.to_owned()),
    }
}

pub(super) async fn change_issuer(client: &Client, verb: IssuerVerb) -> Result<(), Failure> {
    match verb {
        IssuerVerb::Put { name, url, audience, keys_url, keys_file } => {
            let keys = keys_file.map(|file| read_keys(&file)).transpose()?;
            Ok(client.put_issuer(&name, &PutIssuerRequest { url, audience, keys_url, keys }).await.map(drop)?)
        }
        IssuerVerb::Delete { name } => Ok(client.delete_issuer(&name).await.map(drop)?),
    }
}

fn read_keys(file: &Path) -> Result<serde_json::Value, Failure> {
    let text = willow_input::text::read(file).with_context(|| file.display().to_string())?;
    serde_json::from_str(&text).map_err(|error| {
        Failure::usage(format!("{}: it must be a JSON Web Key Set, such as {{\"keys\": […]}}: {error}", file.display()))
    })
}
