//! Runs scripts. A file is a list of blocks with a blank line between them:
//!
//! ```text
//! # Why this is worth a look.
//! command words --option value        one command per line
//! ----
//! what came out                       compared, or rewritten with REWRITE=1
//! ```
//! Each file starts with an empty machine. At the end, it is checked that a replay of the log and a restored snapshot
//! give the same state. `pass MS` lets time pass; all other commands belong to a vocabulary.
#![expect(clippy::disallowed_methods, reason = "golden files are read and written")]

pub(crate) mod limiter;
pub(crate) mod locker;
pub(crate) mod queue;
mod queue_text;
mod queue_words;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use willow_core::{Batch, WaiterId};

use crate::support::{Logged, check_replay_and_restore, recording};

const RULE: &str = "----";

/// The commands of a service.
pub(crate) trait Vocabulary {
    /// Runs one command, and returns its results as lines. An error says what is not understood.
    fn run(&mut self, words: &Words, logged: &mut Logged) -> Result<Vec<String>, String>;
    /// Returns the effects since the last command as lines.
    fn effects(&mut self, logged: &mut Logged) -> Vec<String>;
}

/// A parsed command line.
#[derive(Debug, Default)]
pub(crate) struct Words {
    /// The first word.
    pub(crate) verb: String,
    /// Words that do not belong to an option. They are in groups separated by `+`, each with the options after it.
    pub(crate) groups: Vec<Group>,
}

/// One group of words: `a=1 b=2 --shared`.
#[derive(Debug, Default)]
pub(crate) struct Group {
    /// The words, joined by spaces.
    pub(crate) text: String,
    /// Options with their values; empty for flags.
    pub(crate) options: BTreeMap<String, String>,
}

impl Words {
    fn parse(line: &str, flags: &[&str]) -> Self {
        let mut words = line.split_whitespace();
        let mut parsed = Self { verb: words.next().unwrap_or_default().to_owned(), groups: vec![Group::default()] };
        while let Some(word) = words.next() {
            let group = parsed.groups.last_mut().expect("there is one from the start");
            if word == "+" {
                parsed.groups.push(Group::default());
            } else if let Some(option) = word.strip_prefix("--") {
                let value = if flags.contains(&option) { "" } else { words.next().unwrap_or_default() };
                group.options.insert(option.to_owned(), value.to_owned());
            } else {
                group.text = format!("{} {word}", group.text).trim().to_owned();
            }
        }
        parsed
    }

    /// The words of the first group.
    pub(crate) fn text(&self) -> &str {
        &self.groups[0].text
    }

    /// An option from any group.
    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.groups.iter().find_map(|group| group.options.get(name)).map(String::as_str)
    }

    /// Cancels the request of a waiter: `cancel w1`.
    pub(crate) fn cancel(&self, logged: &mut Logged) -> Result<Vec<String>, String> {
        if self.text() == "last" {
            let request = logged.last_request.ok_or("no request has an id")?;
            return Ok(vec![format!("undone: {}", logged.cancel(request))]);
        }
        let waiter = self.text().strip_prefix('w').and_then(|number| number.parse().ok()).map(WaiterId);
        let request = waiter.and_then(|waiter| logged.waits.get(&waiter).copied()).ok_or("cancel which waiter?")?;
        logged.cancel(request);
        Ok(vec!["Done".to_owned()])
    }

    /// An option that is a number.
    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, String> {
        let parse = |text: &str| text.parse().map_err(|_| format!("--{name} {text}: not a number"));
        self.option(name).map(parse).transpose()
    }
}

/// The log of every script in a folder, with the name of the script.
#[allow(dead_code, reason = "each test uses a part")]
pub(crate) fn logs<V: Vocabulary>(folder: &str, vocabulary: &mut dyn FnMut() -> V) -> Vec<(String, Vec<Batch>)> {
    let log_of = |file: PathBuf| {
        let (_, logged) = play(&fs::read_to_string(&file).expect("a readable script"), &mut vocabulary());
        (format!("{folder}/{}", file.file_name().unwrap_or_default().to_string_lossy()), logged.log)
    };
    files(folder).into_iter().map(log_of).collect()
}

/// Runs every script in a folder, each with a new vocabulary.
#[allow(dead_code, reason = "each test uses a part")]
pub(crate) fn run_folder<V: Vocabulary>(folder: &str, vocabulary: &mut dyn FnMut() -> V) {
    for file in files(folder) {
        let golden = fs::read_to_string(&file).expect("a readable script");
        let (actual, mut logged) = play(&golden, &mut vocabulary());
        check_replay_and_restore(&mut logged, 7);
        if std::env::var_os("REWRITE").is_some() {
            fs::write(&file, actual).expect("a writable script");
        } else {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            assert!(actual == golden, "{name} comes out differently; if rightly so, REWRITE=1\n{actual}");
        }
    }
}

/// The log of a script, followed by random commands from it, for [`crate::recorded_runs`].
pub(crate) fn random_log<V: Vocabulary + Default>(file: &Path, seed: u64) -> Vec<Batch> {
    let golden = fs::read_to_string(file).expect("a readable script");
    let input = golden.trim().split("\n\n").flat_map(|block| block.lines().take_while(|line| *line != RULE));
    let lines: Vec<&str> = input.filter(|line| !line.starts_with('#')).collect();
    let (mut vocabulary, mut logged) = (V::default(), Logged::default());
    let mut run = |line: &str| drop(run_block(line, &mut vocabulary, &mut logged));
    for line in &lines {
        recording::attempt(|| run(line));
    }
    recording::play(seed, lines.len() / 2, &(0..lines.len()), |at| run(lines[*at]));
    logged.log
}

/// The scripts in a folder.
pub(crate) fn files(folder: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts").join(folder);
    let mut files: Vec<_> =
        fs::read_dir(&folder).expect("the folder is there").map(|entry| entry.expect("readable").path()).collect();
    files.sort();
    assert!(!files.is_empty(), "no scripts");
    files
}

/// Runs a script. Returns it with the actual results, and the machine.
fn play(golden: &str, vocabulary: &mut impl Vocabulary) -> (String, Logged) {
    let mut logged = Logged::default();
    let blocks: Vec<String> =
        golden.trim().split("\n\n").map(|block| run_block(block, vocabulary, &mut logged)).collect();
    (blocks.join("\n\n") + "\n", logged)
}

fn run_block(block: &str, vocabulary: &mut impl Vocabulary, logged: &mut Logged) -> String {
    let input: Vec<&str> = block.lines().take_while(|line| *line != RULE).collect();
    let mut output = Vec::new();
    let commands = || input.iter().filter(|line| !line.starts_with('#') && !line.is_empty());
    for line in commands() {
        let words = Words::parse(line, &["shared", "any", "updatable", "in-order", "anyway", "skip", "prefetch"]);
        if words.verb == "pass" {
            logged.pass(words.text().parse().unwrap_or_else(|_| panic!("{line}: pass how many ms?")));
        } else {
            let told = vocabulary.run(&words, logged).unwrap_or_else(|reason| {
                // While a script is being written, show the rest of it, too.
                assert!(std::env::var_os("REWRITE").is_some(), "{line}: {reason}");
                vec![format!("?? {reason}")]
            });
            output.extend(told);
        }
        output.extend(vocabulary.effects(logged).into_iter().map(|effect| format!("  {effect}")));
    }
    let input = input.join("\n");
    if commands().next().is_none() {
        return input;
    }
    let output = if output.is_empty() { "(nothing)".to_owned() } else { output.join("\n") };
    format!("{input}\n{RULE}\n{output}")
}
