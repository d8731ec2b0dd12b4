//! Runs the examples of the pages as a reader would: from top to bottom, on a new server, once for each language.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::File,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{Mutex, PoisonError},
    thread::{scope, sleep},
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use willow_harness::{Server, free_address};

use super::{
    installed::{EMPTY_PROJECT, Packages},
    programs::{Programs, started},
    shell::{self, Outcome, Shell},
    steps::{DEV, Language, NPX_DEV, Step, before_names, installs_packages, is_alike, needs_server, steps},
};

/// How many readers there are at the same time. They wait most of the time.
const READERS: usize = 6;
/// How long an output may take to be as on the page, because a program has to start first, or works for some seconds.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);
/// The port of the server on the pages.
const PORT: &str = "7070";
/// The ports of other servers on the pages, and those between the nodes of a cluster.
const MORE_PORTS: [&str; 6] = ["7080", "7090", "7171", "7181", "7191", "7999"];
/// The port of the web application, on pages that install the packages.
const WEB_PORT: &str = "8000";
/// Where servers listen if others can reach them.
const ALL_ADDRESSES: &str = "0.0.0.0";
/// Only this machine can reach it. But a server treats it as a public address, so it needs an administrator.
const LOCAL_ADDRESS: &str = "[::ffff:127.0.0.1]";

/// Reads all pages. `pages` has the path and the text of each.
pub(super) fn read(
    programs: &Programs,
    packages: Option<&Packages>,
    willow: &Path,
    pages: &[(PathBuf, String)],
) -> anyhow::Result<()> {
    let mut visits = VecDeque::new();
    for (page, text) in pages.iter().filter(|(_, text)| packages.is_some() || !installs_packages(text)) {
        let all: Vec<Language> = steps(text).into_iter().filter_map(started).flatten().map(|(it, _)| it).collect();
        let languages = programs.languages.iter().filter(|language| all.is_empty() || all.contains(language));
        let languages = languages.take(if all.is_empty() { 1 } else { usize::MAX });
        visits.extend(languages.map(|language| (page, text, *language)));
    }
    let (visits, faults) = (Mutex::new(visits), Mutex::new(Vec::new()));
    let next = || visits.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
    scope(|scope| {
        for _ in 0..READERS {
            scope.spawn(|| {
                while let Some((page, text, language)) = next() {
                    if let Err(fault) = visit(programs, packages, willow, page, text, language) {
                        let fault = format!("{}, {language:?}: {fault:#}", page.display());
                        faults.lock().unwrap_or_else(PoisonError::into_inner).push(fault);
                    }
                }
            });
        }
    });
    let faults = faults.into_inner().unwrap_or_else(PoisonError::into_inner);
    ensure!(faults.is_empty(), "{}", faults.join("\n\n"));
    Ok(())
}

fn visit(
    programs: &Programs,
    packages: Option<&Packages>,
    willow: &Path,
    page: &Path,
    text: &str,
    language: Language,
) -> anyhow::Result<()> {
    let mut reader = Reader::new(willow, needs_server(text), packages.filter(|_| installs_packages(text)))?;
    let steps = steps(text);
    let has_programs = steps.iter().any(|step| matches!(step, Step::Start(_)));
    for step in steps {
        match step {
            Step::Commands { text, output } => reader.run(&text, output.as_deref())?,
            Step::Beside(text) => reader.start_commands(&text)?,
            Step::Save { file, text, append } => reader.save(&file, &text, append)?,
            Step::Read(text) => {
                let Outcome { is_success, errors, .. } = reader.shell.read(&reader.replace(&text))?;
                ensure!(is_success, "{text}has wrong arguments:\n{errors}");
            }
            Step::Start(code) => {
                let code = code.into_iter().find(|(it, _)| *it == language).context("the program is missing")?.1;
                reader.start(programs.command(language, page, &code))?;
            }
            Step::Printed(wanted) if has_programs => reader.see(&wanted)?,
            Step::Printed(_) => {}
        }
    }
    reader.program.take().map_or(Ok(()), Program::end)
}

struct Reader {
    shell: Shell,
    settings: Vec<(&'static str, String)>,
    program: Option<Program>,
    /// Substitutions for the text of the page: ports, and names that an earlier command has printed.
    replaced: BTreeMap<&'static str, String>,
    _server: Option<Server>,
    /// The last field, because it is removed when everything that uses it has ended.
    folder: Folder,
}

/// Removed when it is dropped.
struct Folder(PathBuf);

impl Reader {
    fn new(willow: &Path, has_server: bool, packages: Option<&Packages>) -> anyhow::Result<Self> {
        let server = has_server.then(|| Server::willow_on_localhost(willow)).transpose()?;
        let free = || free_address().map(|address| address.port().to_string());
        let port = server.as_ref().map_or_else(free, |server| Ok(server.address().port().to_string()))?;
        let mut replaced =
            BTreeMap::from([(PORT, port.clone()), (DEV, "willow_dev".into()), (ALL_ADDRESSES, LOCAL_ADDRESS.into())]);
        for number in MORE_PORTS {
            replaced.insert(number, free()?);
        }
        let folder = Folder(std::env::temp_dir().join(format!("willow-reader-{port}")));
        std::fs::create_dir_all(&folder.0)?;
        let programs = willow.parent().context("the program is in a folder")?.display();
        let mut settings = vec![
            ("HOME", folder.0.display().to_string()),
            ("WILLOW", willow.display().to_string()),
            ("WILLOW_SERVER", format!("http://127.0.0.1:{port}")),
            ("WILLOW_SERVER_LISTEN", format!("127.0.0.1:{port}")),
        ];
        if let Some(packages) = packages {
            settings.extend(packages.settings()?);
            replaced.extend([(WEB_PORT, free()?), (NPX_DEV, "launcher=npx willow_dev".into())]);
        } else {
            settings.push(("PATH", format!("{programs}:{}", std::env::var("PATH").context("PATH")?)));
        }
        let shell = Shell::start(&folder.0, &settings)?;
        let mut reader = Self { shell, settings, program: None, replaced, _server: server, folder };
        if packages.is_some() {
            reader.run(EMPTY_PROJECT, None)?;
        }
        Ok(reader)
    }

    fn save(&self, file: &str, text: &str, append: bool) -> anyhow::Result<()> {
        let path = self.folder.0.join(file);
        std::fs::create_dir_all(path.parent().context("a file is in a folder")?)?;
        let opened = if append { File::options().append(true).open(path) } else { File::create(path) };
        Ok(opened.with_context(|| format!("write {file}"))?.write_all(self.replace(text).as_bytes())?)
    }

    /// Retries commands until their output matches the page.
    fn run(&mut self, text: &str, wanted: Option<&str>) -> anyhow::Result<()> {
        let began = Instant::now();
        let wanted = wanted.map(|wanted| self.replace(wanted));
        loop {
            let Outcome { is_success, output, errors } = self.run_once(text)?;
            if is_success && wanted.as_ref().is_none_or(|wanted| is_alike(&output, wanted)) {
                return Ok(());
            }
            if wanted.is_none() || began.elapsed() > PATIENCE {
                let wanted = wanted.map(|wanted| format!("but the page says\n{wanted}")).unwrap_or_default();
                let failed = if is_success { "" } else { "failed, and " };
                let beside = std::fs::read_to_string(self.folder.0.join(".beside-errors"));
                let beside = beside
                    .ok()
                    .filter(|errors| !errors.is_empty())
                    .map(|errors| format!("other shells printed\n{errors}"))
                    .unwrap_or_default();
                bail!("{text}{failed}printed\n{errors}{output}{wanted}{beside}");
            }
            sleep(PAUSE);
        }
    }

    /// Before a command with a name that an earlier one has printed, readers look for the name.
    fn run_once(&mut self, text: &str) -> anyhow::Result<Outcome> {
        let mut all = Outcome { is_success: true, output: String::new(), errors: String::new() };
        for part in before_names(text) {
            let Outcome { is_success, output, errors } = self.shell.run(&self.replace(&part))?;
            self.remember(&output);
            self.remember(&errors);
            all.is_success &= is_success;
            all.output += &output;
            all.errors += &errors;
        }
        Ok(all)
    }

    fn replace(&self, text: &str) -> String {
        replace(text, &self.replaced)
    }

    /// Finds names in an output that later commands need.
    fn remember(&mut self, output: &str) {
        let mut lines = output.lines().map(|line| line.split_whitespace().collect::<Vec<_>>()).peekable();
        while let Some(words) = lines.next() {
            match (words.as_slice(), lines.peek().map(Vec::as_slice)) {
                (["item", "lease_token", ..], Some([item, token, ..])) if item.len() == 36 => {
                    self.replaced.insert(" ITEM", format!(" {item}"));
                    self.replaced.insert(" LEASE_TOKEN", format!(" {token}"));
                }
                (["item", id], _) => _ = self.replaced.insert(" ITEM", format!(" {id}")),
                (["session", id, ..], _) => {
                    _ = self.replaced.insert(" SESSION", format!(" {}", id.trim_end_matches(',')));
                }
                _ => {}
            }
        }
    }

    /// Starts long-running commands.
    fn start_commands(&mut self, text: &str) -> anyhow::Result<()> {
        let text = self.replace(text);
        self.run(&format!("(\n{text}) >.beside-output 2>>.beside-errors &\n"), None)
    }

    fn start(&mut self, mut command: Command) -> anyhow::Result<()> {
        let output = self.folder.0.join("program");
        // Its own group, so that everything that it starts can be ended.
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let errors = File::create(output.with_extension("errors"))?;
        command.current_dir(&self.folder.0).envs(self.settings.iter().map(|(name, value)| (name, value)));
        let child = command.stdin(Stdio::null()).stdout(File::create(&output)?).stderr(errors).spawn();
        self.program = Some(Program { child: child.with_context(|| format!("{command:?}"))?, output });
        Ok(())
    }

    /// Waits until the program has printed this, and nothing else.
    fn see(&mut self, wanted: &str) -> anyhow::Result<()> {
        let program = self.program.as_ref().context("the page shows an output, but no program")?;
        let began = Instant::now();
        loop {
            let printed = std::fs::read_to_string(&program.output)?;
            if is_alike(&printed, wanted) {
                return Ok(());
            }
            if began.elapsed() > PATIENCE {
                let errors = std::fs::read_to_string(program.output.with_extension("errors"))?;
                bail!("the program has printed\n{printed}{errors}but the page says\n{wanted}");
            }
            sleep(PAUSE);
        }
    }
}

/// Replaces everything in a single pass, because an id can contain something that looks like a port.
fn replace(mut text: &str, replaced: &BTreeMap<&str, String>) -> String {
    let mut result = String::new();
    let first = |text: &str| replaced.iter().filter_map(|(old, new)| Some((text.find(old)?, *old, new))).min();
    while let Some((at, old, new)) = first(text) {
        result += &text[..at];
        result += new;
        text = &text[at + old.len()..];
    }
    result + text
}

impl Drop for Folder {
    fn drop(&mut self) {
        // What is left of it does no harm.
        _ = std::fs::remove_dir_all(&self.0);
    }
}

/// A program that a reader has started.
struct Program {
    child: Child,
    output: PathBuf,
}

impl Program {
    /// Ends the program, unless it has ended by itself. Then it must not have failed.
    fn end(mut self) -> anyhow::Result<()> {
        if let Some(status) = self.child.try_wait()? {
            let errors = std::fs::read_to_string(self.output.with_extension("errors"))?;
            ensure!(status.success(), "the program ended with {status}\n{errors}");
        }
        Ok(())
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        shell::end(&mut self.child);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_replaced_stays() {
        let replaced = [(" ITEM", " 7070-7080"), ("7070", "37080"), ("7080", "5")].map(|(old, new)| (old, new.into()));
        assert_eq!(replace("get ITEM at 7070, 7080", &BTreeMap::from(replaced)), "get 7070-7080 at 37080, 5");
    }
}
