//! The relay connects as `psql` does, or says why not.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use willow_harness::Server;

use crate::relay::world::{PROGRAM, World, until};

const WORKS: &str = "as soon as they are committed";

/// Starts a relay with nothing but these variables, and checks that it works, or ends with this text.
#[track_caller]
fn check(world: &World, variables: &[&str], address: &str, expected: &str) {
    let relay = Server::launch("env", |_, _| {
        let server = world.willow.url();
        let arguments = [&["-i"], variables, &[PROGRAM, "relay", "--server", &server, address]].concat();
        Ok(arguments.into_iter().filter(|argument| !argument.is_empty()).map(str::to_owned).collect())
    });
    let mut relay = relay.expect("the relay starts");
    let is_decided = |relay: &mut Server| {
        !relay.is_running().expect("a process")
            || [WORKS, "the relay retries"].iter().any(|text| relay.log().contains(text))
    };
    until("it connects or ends", || is_decided(&mut relay).then_some(()));
    let said = relay.log();
    assert!(said.contains(expected) && !said.contains("the relay retries"), "{variables:?} {address}: {said}");
}

fn setting(world: &World, name: &str) -> String {
    world.database().query_one(&format!("SHOW {name}"), &[]).expect("a setting").get(0)
}

/// Writes a file that only the database's account can read.
fn write_private(folder: &Path, name: &str, text: &str) -> PathBuf {
    let (path, owner) = (folder.join(name), fs::metadata(folder).expect("the folder is there"));
    fs::write(&path, text).expect("it is written");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("it is private");
    chown(&path, Some(owner.uid()), Some(owner.gid())).expect("it has an owner");
    path
}

#[test]
fn the_environment_and_the_password_file_count() {
    let mut world = World::with_tables();
    let data = PathBuf::from(setting(&world, "data_directory"));
    world.execute("CREATE ROLE ann SUPERUSER LOGIN PASSWORD 'a:b'");
    let rules = "host all ann 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\nlocal all all trust\n";
    write_private(&data, "pg_hba.conf", rules);
    world.postgres.restart().expect("it starts again");
    let (port, sockets) = (world.postgres.address().port(), setting(&world, "unix_socket_directories"));

    let variables = ["PGHOST=127.0.0.1", &format!("PGPORT={port}"), "PGUSER=willow", "PGDATABASE=postgres"];
    check(&world, &variables, "", WORKS);
    check(&world, &variables, "target_session_attrs=primary gssencmode=disable keepalives_count=3", WORKS);
    check(&world, &variables, &format!("host={sockets} sslmode=require"), WORKS);
    check(&world, &["PGSSLMODE=require"], &world.url, "server does not support TLS");
    check(&world, &["PGREQUIREAUTH=scram-sha-256"], &world.url, "does not support PGREQUIREAUTH");

    let ann = format!("postgresql://ann@127.0.0.1:{port}/postgres");
    check(&world, &[], &ann, "it asks for a password");
    check(&world, &["PGPASSWORD=a:b"], &ann, WORKS);
    let file = write_private(&data, ".pgpass", &format!("127.0.0.1:{port}:*:ann:a\\:b\n"));
    check(&world, &[&format!("HOME={}", data.display())], &ann, WORKS);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).expect("all can read it");
    check(&world, &[&format!("PGPASSFILE={}", file.display())], &ann, "chmod 600");
}

fn ca(name: &str) -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("a CA")
}

/// The same certificate, which has no extensions, without its version. `rcgen` cannot make version 1.
fn as_version_1(der: &[u8]) -> String {
    let [0x30, 0x82, high, low, 0x30, 0x81, signed_length, 0xa0, 3, 2, 1, 2, rest @ ..] = der else {
        panic!("another layout: {der:02x?}")
    };
    let [high, low] = (u16::from_be_bytes([*high, *low]) - 5).to_be_bytes();
    let der = [&[0x30, 0x82, high, low, 0x30, 0x81, signed_length - 5], rest].concat();
    let lines: Vec<_> = der.chunks(48).map(|line| STANDARD.encode(line)).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

#[test]
fn certificates_are_verified_and_their_faults_named() {
    let mut world = World::with_tables();
    let data = PathBuf::from(setting(&world, "data_directory"));
    world.execute("ALTER SYSTEM SET ssl = on");
    let (right, key) = (ca("right"), KeyPair::generate().expect("a key"));
    let key_file = write_private(&data, "server.key", &key.serialize_pem());
    let trust = |name: &str, pem: &str| format!("PGSSLROOTCERT={}", write_private(&data, name, pem).display());
    let (trusting, mistaken) = (trust("right.pem", &right.pem()), trust("wrong.pem", &ca("wrong").pem()));
    let issue = |names: &[&str]| {
        let mut params =
            CertificateParams::new(names.iter().map(ToString::to_string).collect::<Vec<_>>()).expect("names");
        params.distinguished_name.push(DnType::CommonName, "127.0.0.1");
        params.signed_by(&key, &right).expect("a certificate")
    };
    let serve = |world: &mut World, pem: &str| {
        let file = write_private(&data, "server.crt", pem);
        world.postgres.restart().expect("it starts again");
        drop(world.database());
        file
    };
    let (url, full, by_ca) = (world.url.clone(), "PGSSLMODE=verify-full", "PGSSLMODE=verify-ca");

    serve(&mut world, &issue(&["127.0.0.1"]).pem());
    check(&world, &[full, &mistaken], &url, "was not issued by a CA in");
    check(&world, &[&mistaken], &url, "was not issued by a CA in");
    check(&world, &[full, &trusting], &url, WORKS);
    let other_name = format!("postgresql://willow@db.invalid:{}/postgres", world.postgres.address().port());
    check(&world, &[full, &trusting, "PGHOSTADDR=127.0.0.1"], &other_name, "is not for db.invalid");

    serve(&mut world, &issue(&[]).pem());
    check(&world, &[full, &trusting], &url, "has no subjectAltName");
    check(&world, &[by_ca, &trusting], &url, WORKS);

    let old = serve(&mut world, &as_version_1(issue(&[]).der()));
    check(&world, &[by_ca, &trusting], &url, "has X.509 version 1");
    check(&world, &["PGSSLMODE=require"], &url, WORKS);
    check(&world, &["PGSSLMODE=require", "PGSSLMAXPROTOCOLVERSION=TLSv1.2"], &url, WORKS);
    let as_client = format!("{url}?sslcert={}&sslkey={}", old.display(), key_file.display());
    check(&world, &[], &as_client, "is an X.509 version 1 certificate");
}
