//! The layout of `--help`: commands are grouped by purpose, and the client options are explained once.

use std::{ffi::OsString, fmt::Write as _};

use clap::Command;

/// Every command is in one group.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Diagnosis", &["overview", "why", "deadlock", "whatif", "changes"]),
    ("Work queue", &["queue", "item", "group", "channel", "dead-letter", "schedule", "history"]),
    ("Deployment", &["apply", "export", "app", "worker"]),
    ("Limits", &["rule", "override", "share", "limit", "bucket", "counter", "hold"]),
    ("Locks", &["lock", "session"]),
    ("Administration", &["space", "cluster", "access", "tls"]),
    ("Services", &["server", "dev", "relay", "bench"]),
    ("Setup", &["login", "logout", "context", "completion", "man"]),
];

const CLIENT_OPTIONS: &str =
    "`willow --help` lists the options of all commands, such as --server, --space and --output.";

/// The commands as their help shows them. `words` are the arguments that have asked for help.
pub(crate) fn layout(root: Command, words: &[OsString]) -> Command {
    if words.iter().any(|word| root.find_subcommand(word).is_some()) {
        let hide = |option: clap::Arg| if option.is_global_set() { option.hide(true) } else { option };
        return root.mut_args(hide).mut_subcommands(with_pointer);
    }
    let header = *root.get_styles().get_header();
    let (commands, options) = (groups(&root), format!("{header}Options:{header:#}"));
    root.help_template(format!("{{about}}\n\n{{usage-heading}} {{usage}}\n\n{commands}{options}\n{{options}}"))
}

fn with_pointer(command: Command) -> Command {
    let command = if command.get_after_help().is_some() { command } else { command.after_help(CLIENT_OPTIONS) };
    command.mut_subcommands(with_pointer)
}

fn groups(root: &Command) -> String {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let mut text = String::new();
    for (title, names) in GROUPS {
        let _ = writeln!(text, "{header}{title}:{header:#}");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let aliases: String = command.get_visible_aliases().map(|alias| format!(" [alias: {alias}]")).collect();
            let _ = writeln!(text, "  {literal}{:<11}{literal:#}  {about}{aliases}", command.get_name());
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn help(line: &str) -> String {
        let words: Vec<OsString> = line.split(' ').map(Into::into).collect();
        layout(crate::Args::command(), &words[1..]).try_get_matches_from(words).unwrap_err().to_string()
    }

    #[test]
    fn every_command_is_in_one_group() {
        let root = crate::Args::command();
        let mut commands: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }

    #[test]
    fn the_client_options_are_explained_once() {
        for line in ["willow --help", "willow -h", "willow help", "willow"] {
            let help = help(line);
            assert!(help.contains("Locks:\n  lock  ") && help.contains("WILLOW_CA_FILE"), "{help}");
        }
        for line in ["willow lock acquire --help", "willow help lock acquire", "willow job -h", "willow lock"] {
            let help = help(line);
            assert!(help.contains(CLIENT_OPTIONS) && !help.contains("--ca-file"), "{help}");
        }
    }
}
