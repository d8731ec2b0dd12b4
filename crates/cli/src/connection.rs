//! Which server a command calls, how it recognizes the server, and how it identifies itself.

pub(crate) mod contexts;

use std::{env::VarError, path::PathBuf};

use clap::{ArgMatches, parser::ValueSource};
use willow_client::{ClientCertificate, Options, Pem, Token};

use crate::{CALLS, connection::contexts::Contexts, output::failure::Failure};

/// Where a server listens by default.
pub(crate) const DEFAULT_SERVER: &str = "http://127.0.0.1:7070";
/// The token itself. There is no flag for it, because every user of the machine can see the arguments of a process.
const TOKEN: &str = "WILLOW_TOKEN";
/// The variable that programs for OpenTelemetry use. Many CI systems set it.
pub(crate) const TRACEPARENT: &str = "TRACEPARENT";

/// An environment variable, unless it is empty. It may come from a file, which may have the line ends of Windows.
pub(crate) fn variable(name: &str) -> Result<Option<String>, Failure> {
    match std::env::var(name) {
        Ok(value) => match willow_input::mistake(value.trim()) {
            Some(reason) => Err(Failure::usage(format!("the variable {name}: {reason}"))),
            None => Ok(Some(value.trim().to_owned()).filter(|value| !value.is_empty())),
        },
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(Failure::usage(format!("the variable {name} is not UTF-8"))),
    }
}

#[derive(clap::Args)]
pub(crate) struct Connection {
    /// Server URL [default: that of the current context, otherwise http://127.0.0.1:7070; `bench` starts its own
    /// server]
    #[arg(long, global = true, help_heading = CALLS, env = "WILLOW_SERVER")]
    server: Option<String>,
    /// Use the server and token of this context, as shown by `willow context list`
    #[arg(long, global = true, help_heading = CALLS, value_name = "NAME", value_parser = contexts::name)]
    context: Option<String>,
    /// CA certificate for an https server, as a PEM or DER file [default: the system's CAs]
    #[arg(long, global = true, help_heading = CALLS, value_name = "FILE", env = "WILLOW_CA_FILE")]
    ca_file: Option<PathBuf>,
    /// Client certificate for authentication (mutual TLS), as a PEM or DER file
    #[arg(long, global = true, help_heading = CALLS, value_name = "FILE", env = "WILLOW_CLIENT_CERT")]
    client_cert: Option<PathBuf>,
    /// Private key of --client-cert
    #[arg(long, global = true, help_heading = CALLS, value_name = "FILE", env = "WILLOW_CLIENT_KEY")]
    client_key: Option<PathBuf>,
    /// File with the authentication token [default: the token in the variable WILLOW_TOKEN]
    #[arg(long, global = true, help_heading = CALLS, value_name = "FILE", env = "WILLOW_TOKEN_FILE")]
    token_file: Option<PathBuf>,
}

impl Connection {
    /// Like all options, --context overrides the environment. So this removes what comes from there.
    pub(crate) fn without_environment(self, matches: &ArgMatches) -> Self {
        if self.context.is_none() {
            return self;
        }
        let is_option = |name: &str| matches.value_source(name) != Some(ValueSource::EnvVariable);
        Self {
            server: self.server.filter(|_| is_option("server")),
            context: self.context,
            ca_file: self.ca_file.filter(|_| is_option("ca_file")),
            client_cert: self.client_cert.filter(|_| is_option("client_cert")),
            client_key: self.client_key.filter(|_| is_option("client_key")),
            token_file: self.token_file.filter(|_| is_option("token_file")),
        }
    }

    /// Whether the user has chosen a server for this command.
    pub(crate) fn has_server(&self) -> bool {
        self.server.is_some() || self.context.is_some()
    }

    /// The context that the user has chosen for this command.
    pub(crate) fn context(&self) -> Option<String> {
        self.context.clone()
    }

    /// The URL of the server, and `options` with everything that the connection needs.
    pub(crate) fn resolve(self, options: Options) -> Result<(String, Options), Failure> {
        let context = Contexts::load()?.choose(self.context.as_deref())?;
        let of_context = context.as_ref().map(|context| context.server.clone());
        let server = self.server.or(of_context).unwrap_or_else(|| DEFAULT_SERVER.to_owned());
        // No other server gets the token of a context.
        let context = context.filter(|context| context.is_for(&server));
        let (ca_of_context, token_of_context) = context.map(|context| (context.ca_file, context.token)).unzip();
        let certificate = match (self.client_cert, self.client_key) {
            (Some(certificate), Some(key)) => {
                Some(ClientCertificate { certificate: Pem::File(certificate), key: Pem::File(key) })
            }
            (None, None) => None,
            _ => return Err(Failure::usage("--client-cert and --client-key must be given together")),
        };
        let of_environment = if self.context.is_none() { variable(TOKEN)? } else { None };
        // A server looks at the token first. So a certificate that was chosen for this command needs to go without.
        let text =
            of_environment.or_else(|| token_of_context.filter(|token| !token.is_empty() && certificate.is_none()));
        let token = self.token_file.map(Token::File).or_else(|| text.map(Token::Text));
        let ca = self.ca_file.or_else(|| ca_of_context.flatten()).map(Pem::File);
        let traceparent: fn() -> _ = || std::env::var(TRACEPARENT).ok();
        Ok((server, Options { ca, certificate, token, traceparent: Some(traceparent), ..options }))
    }
}
