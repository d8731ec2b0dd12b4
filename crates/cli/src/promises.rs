//! The commands and their options, as `api/promises/command-line.txt` lists them.

use std::{collections::BTreeSet, fmt::Write as _};

use clap::{Arg, Command, CommandFactory as _};

/// Each command with what it accepts. Only this program itself uses hidden commands.
fn commands() -> String {
    let mut root = crate::Args::command();
    root.build();
    let mut text = String::new();
    add(&root, "willow", &mut text);
    text
}

fn add(command: &Command, name: &str, text: &mut String) {
    let _ = writeln!(text, "{name}");
    // Options of all commands stand only at the first one.
    let own = command.get_arguments().filter(|argument| name == "willow" || !argument.is_global_set());
    let own = own.filter(|argument| argument.get_id() != "help");
    for part in own.flat_map(parts).collect::<BTreeSet<_>>() {
        let _ = writeln!(text, "    {part}");
    }
    // The help of a server lists the variables that are not options.
    let more = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    for variable in
        more.split(|part: char| !part.is_ascii_uppercase() && part != '_').filter(|word| word.starts_with("WILLOW_"))
    {
        let _ = writeln!(text, "    takes {variable}");
    }
    // The command `help` repeats all others.
    for inner in command.get_subcommands().filter(|inner| inner.get_name() != "help" && !inner.is_hide_set()) {
        for inner_name in std::iter::once(inner.get_name()).chain(inner.get_all_aliases()) {
            add(inner, &format!("{name} {inner_name}"), text);
        }
    }
}

/// The names of an argument, its variable and its values.
fn parts(argument: &Arg) -> Vec<String> {
    let verb = match (argument.is_required_set(), argument.is_global_set()) {
        (true, _) => "needs",
        (false, true) => "takes everywhere",
        (false, false) => "takes",
    };
    let values = argument.get_num_args().unwrap_or_default();
    let kind = match (values.max_values(), argument.get_action()) {
        (0, _) => "flag",
        (1, clap::ArgAction::Append) => "values",
        (1, _) => "value",
        _ => "values",
    };
    let longs = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
    let shorts = argument.get_short().into_iter().chain(argument.get_all_short_aliases().unwrap_or_default());
    let mut names: Vec<_> =
        longs.map(|long| format!("--{long}")).chain(shorts.map(|short| format!("-{short}"))).collect();
    names.extend(argument.get_index().map(|index| format!("argument {index}")));
    let id = names.first().cloned().unwrap_or_default();
    let mut parts: Vec<_> = names.iter().map(|name| format!("{verb} {name}: {kind}")).collect();
    // An option that can be repeated can still be given once.
    if kind == "values" && verb == "takes" && !argument.is_positional() {
        parts.extend(names.iter().map(|name| format!("{verb} {name}: value")));
    }
    parts.extend(argument.get_env().map(|variable| format!("takes {}", variable.display())));
    let choices = argument.get_possible_values();
    parts
        .extend(choices.iter().flat_map(|value| value.get_name_and_aliases()).map(|value| format!("has {id} {value}")));
    parts
}

#[test]
fn the_command_line_keeps_its_promises() {
    willow_harness::promises::check("command-line.txt", &commands()).unwrap();
}
