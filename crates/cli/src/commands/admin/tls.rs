//! `willow tls`: certificates for servers and their clients. No server is called.

use std::path::PathBuf;

use serde::Serialize;
use willow_peer::certs::{Holder, NewCertificate};

use super::certs::{Validity, create};
use crate::output::{Output, failure::Failure};

#[derive(clap::Subcommand)]
pub(crate) enum Verb {
    /// Create a server certificate, for `willow server --tls-cert`
    Server(ForServer),
    /// Create a client certificate, for --client-cert
    Client(ForClient),
}

#[derive(clap::Args)]
pub(crate) struct ForServer {
    /// Directory with the CA; the CA is created if it does not exist
    dir: PathBuf,
    /// Host names or IP addresses at which clients reach the server; wildcards such as `*.example` are allowed
    #[arg(long = "host", value_name = "HOST", num_args = 1.., required = true)]
    hosts: Vec<String>,
    /// Subdirectory of DIR for the files
    #[arg(long, default_value = "server")]
    name: String,
    #[command(flatten)]
    validity: Validity,
}

#[derive(clap::Args)]
pub(crate) struct ForClient {
    /// Directory with the CA; the CA is created if it does not exist
    dir: PathBuf,
    /// Name with which the client authenticates; its files are written to the subdirectory of DIR with this name
    name: String,
    #[command(flatten)]
    validity: Validity,
}

/// What was created.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Made {
    name: String,
    certificate: PathBuf,
    key: PathBuf,
    ca: PathBuf,
    ca_created: bool,
}

pub(crate) fn run(verb: Verb, output: &Output) -> Result<(), Failure> {
    let is_server = matches!(verb, Verb::Server(_));
    let made = make(verb)?;
    output.one(&made)?;
    let Made { certificate, key, ca, .. } = &made;
    let (certificate, key, ca) = (certificate.display(), key.display(), ca.display());
    if is_server {
        eprintln!("start the server with these files; it reads them again when they change:");
        eprintln!("  willow server --tls-cert {certificate} --tls-key {key}");
        eprintln!("clients need only the CA:\n  export WILLOW_CA_FILE={ca}");
    } else {
        eprintln!("give these files to the client, and nothing else:");
        eprintln!("  export WILLOW_CA_FILE={ca} WILLOW_CLIENT_CERT={certificate} WILLOW_CLIENT_KEY={key}");
        eprintln!("servers accept them with:\n  willow server --client-ca {ca}");
    }
    Ok(())
}

fn make(verb: Verb) -> Result<Made, Failure> {
    let (dir, holder, name, hosts, validity) = match verb {
        Verb::Server(ForServer { dir, hosts, name, validity }) => (dir, Holder::Server, name, hosts, validity),
        Verb::Client(ForClient { dir, name, validity }) => (dir, Holder::Client, name, Vec::new(), validity),
    };
    let new = NewCertificate { holder, name, hosts, valid_for: validity.validity };
    let (files, ca_created) = create(&dir, &new, validity.ca_validity)?;
    Ok(Made { name: new.name, certificate: files.certificate, key: files.key, ca: files.ca, ca_created })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(subcommand)]
        verb: Verb,
    }

    fn made(line: &[&str]) -> Result<Made, Failure> {
        make(Line::parse_from([&["tls"], line].concat()).verb)
    }

    #[test]
    fn servers_and_clients_share_a_ca_and_nothing_is_made_twice() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().to_str().unwrap();
        let server = made(&["server", dir, "--host", "willow.example", "10.0.0.1"]).unwrap();
        assert!(server.ca_created);
        assert_eq!(server.certificate, folder.path().join("server/server.pem"));
        let client = made(&["client", dir, "payments"]).unwrap();
        assert!(!client.ca_created);
        assert_eq!(client.key, folder.path().join("payments/client.key"));
        assert_eq!(std::fs::read(&client.ca).unwrap(), std::fs::read(&server.ca).unwrap());
        for again in [&["server", dir, "--host", "willow.example"][..], &["client", dir, "payments"]] {
            assert!(matches!(made(again), Err(Failure::Usage(_))), "{again:?}");
        }
    }
}
