//! Generates a Java client from the API document, compiles it, and uses it with a real server.

use std::path::Path;

use willow_harness::Server;
use xshell::{Shell, cmd};

use crate::{demo, skip};

/// `docs/reference/rest-api.md` names this version, too.
const GENERATOR_VERSION: &str = "7.27.0";
const DEPENDENCY_PLUGIN: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1";
/// These programs end before the optimizing compiler pays off.
const QUICK_START: &str = "-XX:TieredStopAtLevel=1";

/// Needs the `willow` binary, which the other tests have built.
pub(crate) fn test(sh: &Shell) -> anyhow::Result<()> {
    if ["javac", "mvn"].iter().any(|tool| cmd!(sh, "{tool} --version").quiet().ignore_stderr().read().is_err()) {
        skip::note("a JDK or Maven is missing, so no Java client is generated; install `default-jdk` and `maven`");
        return Ok(());
    }
    let temporary = sh.create_temp_dir()?;
    let folder = temporary.path();
    generate(sh, folder)?;
    compile(sh, folder)?;
    let server = restored_server(sh, folder)?;
    let url = server.url();
    Ok(cmd!(sh, "java {QUICK_START} -cp {folder}/classes:{folder}/libraries/* GeneratedClientTest {url}").run()?)
}

/// Writes the client to `client`, and its dependencies to `libraries`.
fn generate(sh: &Shell, folder: &Path) -> anyhow::Result<()> {
    let artifact = format!("org.openapitools:openapi-generator-cli:{GENERATOR_VERSION}");
    cmd!(sh, "mvn -B -q {DEPENDENCY_PLUGIN}:copy -Dartifact={artifact} -DoutputDirectory={folder}").run()?;
    let generator = folder.join(format!("openapi-generator-cli-{GENERATOR_VERSION}.jar"));
    cmd!(sh, "java {QUICK_START} -jar {generator} generate -g java --library native -i api/openapi.json")
        .arg("-o")
        .arg(folder.join("client"))
        .ignore_stdout()
        .run()?;
    cmd!(sh, "mvn -B -q -f {folder}/client/pom.xml {DEPENDENCY_PLUGIN}:copy-dependencies -DincludeScope=compile")
        .arg(format!("-DoutputDirectory={}", folder.join("libraries").display()))
        .run()?;
    Ok(())
}

/// Compiles all of the client, also what the test does not use, to `classes`.
fn compile(sh: &Shell, folder: &Path) -> anyhow::Result<()> {
    let sources = cmd!(sh, "find {folder}/client/src/main clients/java -name *.java").read()?;
    sh.write_file(folder.join("sources"), sources)?;
    let options = ["-encoding", "UTF-8", "-nowarn"];
    Ok(cmd!(sh, "javac -J{QUICK_START} {options...} -cp {folder}/libraries/* -d {folder}/classes @{folder}/sources")
        .run()?)
}

/// A server that has started from a backup. Its fencing tokens exceed 32 bits.
fn restored_server(sh: &Shell, folder: &Path) -> anyhow::Result<Server> {
    let (willow, backup) = (demo::willow(sh)?, folder.join("backup"));
    let mut server = Server::willow(&willow)?;
    cmd!(sh, "{willow} cluster backup --file {backup}").env("WILLOW_SERVER", server.url()).run()?;
    server.kill()?;
    sh.remove_path(server.dir().join("data"))?;
    server.arguments().extend(["--restore".to_owned(), backup.display().to_string()]);
    server.restart()?;
    Ok(server)
}
