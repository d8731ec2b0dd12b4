//! What a reader does on a page, one step after the other.

use pulldown_cmark::{CodeBlockKind, Event, Tag, TagEnd};

use super::markdown::parse;

/// The languages of the programs, by the name that their code has in Markdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Language {
    Python,
    TypeScript,
    Go,
    Rust,
    Shell,
}

impl Language {
    fn of(code: &str) -> Option<Self> {
        Some(match code {
            "python" => Self::Python,
            "ts" => Self::TypeScript,
            "go" => Self::Go,
            "rust" => Self::Rust,
            "sh" => Self::Shell,
            _ => return None,
        })
    }
}

/// Starts a comment with commands for the test, one on each line, which readers do not need. The first line can say why. A text
/// right below it is the output of the last command.
const HIDDEN: &str = "<!-- test:";
/// The commands below this comment run until the page ends, such as those that start a server. A text right below them is what
/// they print first.
const BESIDE: &str = "<!-- test in another shell -->";
/// The commands below this comment cannot run in the test. The rest of the comment says why.
const READ_ONLY: &str = "<!-- test only reads this:";
/// Commands with these programs are only read, too. They need a clone of this repository, a Kubernetes, or root.
const ELSEWHERE: [&str; 11] =
    ["kubectl ", "helm ", "./run ", "cargo ", "pip ", "npm ", "go get ", "go mod ", "apt-get ", "apt ", "systemctl "];
/// On a page with this comment, readers start the first server themselves.
const NO_SERVER: &str = "<!-- test starts no server -->";
/// So they do with this command.
pub(super) const DEV: &str = "willow dev";
pub(super) const NPX_DEV: &str = "npx willow dev";
/// A page with this comment starts in an empty project without `willow`. Its `pip` and `npm` commands run, and find the
/// packages of this checkout in `$PACKAGES`.
const INSTALLS: &str = "<!-- test installs the packages -->";
const INSTALLERS: [&str; 2] = ["pip ", "npm "];
/// The code below these comments goes into the file that the rest of the comment names.
const SAVE: &str = "<!-- test saves this as ";
const APPEND: &str = "<!-- test appends this to ";

/// In commands, these stand for names that an earlier command has printed.
const NAMES: [&str; 3] = ["ITEM", "LEASE_TOKEN", "SESSION"];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Run commands. If there is a text right below them, it is their output.
    Commands { text: String, output: Option<String> },
    /// Start commands in another shell.
    Beside(String),
    /// Check commands, without running them.
    Read(String),
    /// Write code to a file, or add it at the end.
    Save { file: String, text: String, append: bool },
    /// Start a program, which is there in several languages.
    Start(Vec<(Language, String)>),
    /// See what the program has printed so far: a text that does not follow commands.
    Printed(String),
}

/// The steps of a page. Programs are in `<details>`, one below the other.
pub(super) fn steps(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let (mut is_inside, mut is_hidden, mut is_right_below) = (false, false, false);
    let mut code: Option<(String, String)> = None;
    let mut commands: fn(String) -> Step = run;
    let mut destination: Option<(String, bool)> = None;
    let installs = installs_packages(page);
    for (event, _) in parse(page) {
        match event {
            Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(kind))) => {
                code = Some((kind.to_string(), String::new()));
            }
            Event::Text(text) if code.is_some() => code.iter_mut().for_each(|(_, code)| code.push_str(&text)),
            Event::End(TagEnd::CodeBlock) => {
                let Some((kind, text)) = code.take() else { continue };
                if let Some((file, append)) = destination.take() {
                    steps.push(Step::Save { file, text, append });
                    continue;
                }
                match (Language::of(&kind), steps.last_mut()) {
                    (Some(language), Some(Step::Start(programs))) if is_inside && is_right_below => {
                        programs.push((language, text));
                    }
                    (Some(language), _) if is_inside => steps.push(Step::Start(vec![(language, text)])),
                    (Some(Language::Shell), _) => {
                        let marked = std::mem::replace(&mut commands, run);
                        steps.push(if is_elsewhere(&text, installs) { Step::Read(text) } else { marked(text) });
                    }
                    (None, Some(Step::Commands { output, .. })) if kind == "text" && is_right_below => {
                        *output = Some(text);
                    }
                    // What the other shell shows first.
                    (None, Some(Step::Beside(_))) if kind == "text" && is_right_below => {
                        let command = format!("head -n {} .beside-output\n", text.lines().count());
                        steps.push(Step::Commands { text: command, output: Some(text) });
                    }
                    (None, _) if kind == "text" => steps.push(Step::Printed(text)),
                    _ => {}
                }
                is_right_below = true;
            }
            Event::Html(html) if html.starts_with(HIDDEN) => is_hidden = true,
            Event::Html(html) if html.starts_with(SAVE) => destination = Some((file_name(&html, SAVE), false)),
            Event::Html(html) if html.starts_with(APPEND) => destination = Some((file_name(&html, APPEND), true)),
            Event::Html(html) if html.starts_with(BESIDE) => commands = Step::Beside,
            Event::Html(html) if html.starts_with(READ_ONLY) => commands = Step::Read,
            Event::Html(html) if is_hidden && html.starts_with("-->") => is_hidden = false,
            Event::Html(html) if is_hidden => {
                steps.push(run(html.to_string()));
                is_right_below = true;
            }
            Event::Html(html) => is_inside = html.contains("<details") || is_inside && !html.contains("</details"),
            Event::Start(Tag::Paragraph | Tag::Heading { .. }) => is_right_below = false,
            _ => {}
        }
    }
    steps
}

/// Whether readers need a server that they do not start.
pub(super) fn needs_server(page: &str) -> bool {
    let is_dev = |line: &str| [DEV, NPX_DEV].contains(&line);
    let starts = |step: &Step| matches!(step, Step::Commands { text, .. } if text.lines().any(is_dev));
    !page.contains(NO_SERVER) && !steps(page).iter().any(starts)
}

/// Whether readers install Willow with pip or npm.
pub(super) fn installs_packages(page: &str) -> bool {
    page.lines().any(|line| line == INSTALLS)
}

fn file_name(comment: &str, start: &str) -> String {
    comment[start.len()..].trim_end().trim_end_matches("-->").trim().to_owned()
}

fn is_elsewhere(commands: &str, installs: bool) -> bool {
    let programs = || ELSEWHERE.iter().filter(|program| !(installs && INSTALLERS.contains(program)));
    let command = |line: &str| line.trim_start_matches("sudo ").to_owned();
    commands.lines().map(command).any(|line| programs().any(|program| line.starts_with(program)))
}

/// Splits commands before each line that has to wait for the output of those above it.
pub(super) fn before_names(commands: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    for line in commands.split_inclusive('\n') {
        if line.split_whitespace().any(|word| NAMES.contains(&word)) {
            parts.push(String::new());
        }
        parts.iter_mut().last().into_iter().for_each(|part| *part += line);
    }
    parts
}

fn run(text: String) -> Step {
    Step::Commands { text, output: None }
}

/// Whether an output is as on the page. What differs from time to time only needs the same form.
pub(super) fn is_alike(output: &str, page: &str) -> bool {
    let lines = |text: &str| -> Vec<Vec<String>> { text.lines().map(forms).collect() };
    let (output, page) = (lines(output), lines(page));
    let is_same = |(word, wanted): (&String, &String)| fits(word, wanted);
    output.len() == page.len()
        && output.iter().zip(&page).all(|(a, b)| a.len() == b.len() && a.iter().zip(b).all(is_same))
}

/// Whether a word is as on the page, where `…` stands for any word, or for any part of one.
fn fits(word: &str, wanted: &str) -> bool {
    let Some((first, rest)) = wanted.split_once('…') else { return word == wanted };
    let (between, last) = rest.rsplit_once('…').unwrap_or(("", rest));
    let Some(mut word) = word.strip_prefix(first).and_then(|word| word.strip_suffix(last)) else { return false };
    between.split('…').all(|part| word.split_once(part).map(|(_, rest)| word = rest).is_some())
}

fn forms(line: &str) -> Vec<String> {
    let words: Vec<_> = line.split_whitespace().map(form).collect();
    let is_token = |at: usize| at > 0 && words[at - 1] == "token" && words[at].starts_with(char::is_numeric);
    let form = |at: usize| if is_token(at) { "TOKEN".to_owned() } else { words[at].clone() };
    (0..words.len()).map(form).collect()
}

/// Replaces ids, times, durations and numbers with a point by their kind. Other words stay.
fn form(word: &str) -> String {
    let has_only = |text: &str, more: &str| text.chars().all(|char| char.is_ascii_digit() || more.contains(char));
    let bare = word.trim_end_matches(',');
    let is_duration = |bare: &str| bare.starts_with(char::is_numeric) && has_only(bare, ".mshd") && !has_only(bare, "");
    let is_token = |(number, rest): (&str, &str)| has_only(number, "") && rest.len() == 8 && has_only(rest, "abcdef");
    let kind = match bare {
        _ if bare.len() == 36 && has_only(bare, "abcdef-") => "ID",
        _ if bare.contains('T') && has_only(bare, "TZ:+-.") => "TIME",
        _ if bare.split_once('-').is_some_and(is_token) => "TOKEN",
        _ if is_duration(bare) => "DURATION",
        // A size or a version.
        _ if bare.contains('.') && has_only(bare, ".") => "NUMBER",
        _ => return word.to_owned(),
    };
    word.replace(bare, kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_steps() {
        let page = "Do this:\n\n```sh\nwillow a\n```\n```text\nb\n```\n\n<details><summary>Go</summary>\n\n```go\nc\n```\n\
                    \n\
                    </details>\n<details><summary>Shell</summary>\n\n```sh\nd\n```\n\n</details>\n\nIt prints:\n\n\
                    ```text\ne\n```\n";
        let programs = vec![(Language::Go, "c\n".into()), (Language::Shell, "d\n".into())];
        let commands = Step::Commands { text: "willow a\n".into(), output: Some("b\n".into()) };
        assert_eq!(steps(page), [commands, Step::Start(programs), Step::Printed("e\n".into())]);
    }

    #[test]
    fn marked_commands_do_not_simply_run() {
        let page = "<!-- test in another shell -->\n```sh\na\n```\n```text\ne\n```\n\n\
                    <!-- test only reads this: no such host -->\n```sh\nb\n```\n\n```sh\nkubectl c\n```\n\n```sh\nd\n```\n";
        let [a, b, c, d] = ["a\n", "b\n", "kubectl c\n", "d\n"].map(str::to_owned);
        let see = Step::Commands { text: "head -n 1 .beside-output\n".into(), output: Some("e\n".into()) };
        assert_eq!(steps(page), [Step::Beside(a), see, Step::Read(b), Step::Read(c), run(d)]);
    }

    #[test]
    fn installers_run_only_on_pages_that_ask_for_it() {
        let page = "```sh\npip install a\n```\n";
        assert_eq!(steps(page), [Step::Read("pip install a\n".into())]);
        assert_eq!(steps(&format!("{INSTALLS}\n{page}")), [run("pip install a\n".into())]);
    }

    #[test]
    fn only_marked_code_is_saved() {
        let page = "<!-- test saves this as a/b.py -->\n```python\nc\n```\n\n```python\nd\n```\n\n\
                    <!-- test appends this to a/b.py -->\n```python\ne\n```\n";
        let save = |text: &str, append| Step::Save { file: "a/b.py".into(), text: text.into(), append };
        assert_eq!(steps(page), [save("c\n", false), save("e\n", true)]);
    }

    #[test]
    fn a_text_can_be_the_output_of_a_hidden_command() {
        let page = "It says:\n\n<!-- test: Readers see this elsewhere.\na\n-->\n```text\nb\n```\n";
        assert_eq!(steps(page), [Step::Commands { text: "a\n".into(), output: Some("b\n".into()) }]);
    }

    #[test]
    fn readers_need_a_server_unless_they_start_it() {
        assert!(needs_server("```sh\nwillow queue list\n```\n"));
        assert!(!needs_server("```sh\nwillow dev\n```\n"));
        assert!(!needs_server(NO_SERVER));
    }

    #[test]
    fn an_output_needs_the_same_words_but_not_the_same_ids_and_times() {
        let page = "id                                    in_flight  idle   owner\n\
                    66347f2c-66af-661a-c6ed-3686c2b7e375  2          1.7s   …\n";
        let output = |in_flight: u32| {
            format!("id in_flight idle owner\n38cf2881-40c3-1dbc-1f54-f65eed6eb9b8 {in_flight} 20ms me@here:1\n")
        };
        assert!(is_alike(&output(2), page));
        assert!(!is_alike(&output(3), page));
        assert!(!is_alike("", page));
        assert!(is_alike("held with token 7, 1 waiting", "held with token 17, 1 waiting"));
        assert!(!is_alike("held with token 7, 1 waiting", "held with token 7, 2 waiting"));
        assert!(is_alike("{a:[1,2],b:{c:3}}", "{a:[…],b:{…}}"));
        assert!(!is_alike("{a:[1,2],b:3}", "{a:[…],c:…}"));
        assert!(is_alike("at 2026-12-20T01:20:22.494Z", "at 2026-12-21T09:40:42.814Z"));
        assert!(is_alike("64.00 MiB, version 0.3.0", "33.81 MiB, version 0.2.0"));
    }

    #[test]
    fn readers_look_for_a_name_before_they_use_it() {
        let [dequeue, ack] = ["willow item dequeue a\n", "willow item ack a ITEM LEASE_TOKEN\n"];
        assert_eq!(before_names(&[dequeue, ack, dequeue].concat()), [dequeue.to_owned(), [ack, dequeue].concat()]);
    }
}
