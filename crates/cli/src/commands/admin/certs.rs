//! `willow cluster certs`: the certificates by which nodes know each other. No server is called.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use serde::Serialize;
use willow_peer::certs::{self, CertError, Files, Holder, NewCertificate};

use crate::{
    args,
    output::{Output, failure::Failure},
};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Directory with the cluster CA; the CA is created if it does not exist
    #[arg(long, default_value = "willow-certs")]
    dir: PathBuf,
    /// Node name; its files are written to the subdirectory of --dir with this name
    #[arg(long)]
    node: String,
    /// Host names or IP addresses at which peers reach this node; wildcards such as `*.example` are allowed. If
    /// omitted, the certificate is valid for every address
    #[arg(long = "host", value_name = "HOST", num_args = 1..)]
    hosts: Vec<String>,
    #[command(flatten)]
    validity: Validity,
}

#[derive(clap::Args)]
pub(in crate::commands) struct Validity {
    /// Validity period of the certificate
    #[arg(long, value_parser = args::duration, default_value = "2y")]
    pub(in crate::commands) validity: Duration,
    /// Validity period of a new CA
    #[arg(long, value_parser = args::duration, default_value = "10y")]
    pub(in crate::commands) ca_validity: Duration,
}

/// What was created.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Made {
    node: String,
    /// Where the node's ca.pem, node.pem and node.key are.
    folder: PathBuf,
    hosts: Vec<String>,
    ca_created: bool,
}

pub(crate) fn run(arguments: &Arguments, output: &Output) -> Result<(), Failure> {
    let made = make(arguments)?;
    output.one(&made)?;
    eprintln!("copy {} to the node, and nothing else from {}:", made.folder.display(), arguments.dir.display());
    eprintln!("ca.key allows its holder to add nodes, and a node has full access");
    Ok(())
}

fn make(arguments: &Arguments) -> Result<Made, Failure> {
    let Arguments { dir, node, hosts, validity: Validity { validity, ca_validity } } = arguments;
    let new = NewCertificate { holder: Holder::Node, name: node.clone(), hosts: hosts.clone(), valid_for: *validity };
    let (Files { folder, .. }, ca_created) = create(dir, &new, *ca_validity)?;
    Ok(Made { node: new.name, folder, hosts: new.hosts, ca_created })
}

/// Makes a certificate, and its CA if there is none. Also returns whether the CA is new.
pub(in crate::commands) fn create(
    dir: &Path,
    new: &NewCertificate,
    ca_validity: Duration,
) -> Result<(Files, bool), Failure> {
    let ca_created = !certs::has_ca(dir, new.holder).map_err(failure)?;
    if ca_created {
        certs::create_ca(dir, new.holder, ca_validity).map_err(failure)?;
    }
    Ok((certs::create(dir, new).map_err(failure)?, ca_created))
}

fn failure(error: CertError) -> Failure {
    match error {
        CertError::Exists(_) | CertError::Name(_) | CertError::Host(_) | CertError::NoHost | CertError::Validity => {
            Failure::usage(error)
        }
        error => Failure::Other(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn made(line: &[&str]) -> Result<Made, Failure> {
        make(&Line::parse_from([&["certs"], line].concat()).arguments)
    }

    #[test]
    fn the_first_node_brings_the_ca_and_nothing_is_made_twice() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().to_str().unwrap();
        let first = made(&["--dir", dir, "--node", "n1", "--host", "n1.example", "10.0.0.1"]).unwrap();
        let hosts = vec!["n1.example".to_owned(), "10.0.0.1".to_owned()];
        assert_eq!(first, Made { node: "n1".into(), folder: folder.path().join("n1"), hosts, ca_created: true });
        let second = made(&["--dir", dir, "--node", "n2", "--validity", "90d"]).unwrap();
        assert!(!second.ca_created);
        for made in [first, second] {
            willow_peer::PeerTls::from_dir(&made.folder).expect("a node can start with them");
        }
        for wrong in [&["--node", "n1"][..], &["--node", "a/b"], &["--node", "n3", "--host", "a b"]] {
            let failure = made(&[&["--dir", dir], wrong].concat()).unwrap_err();
            assert!(matches!(failure, Failure::Usage(_)), "{wrong:?}: {failure:?}");
        }
    }
}
