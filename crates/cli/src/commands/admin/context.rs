//! `willow context`.

use std::path::PathBuf;

use clap::Subcommand;
use serde::Serialize;

use crate::{
    connection::contexts::{self, Context, Contexts},
    output::{Columns, Output, failure::Failure},
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// List all contexts, without their tokens
    List,
    /// Switch to a context
    Use {
        /// Context name
        #[arg(value_parser = contexts::name)]
        name: String,
    },
    /// Delete a context and its token
    Delete {
        /// Context name
        #[arg(value_parser = contexts::name)]
        name: String,
    },
}

/// A context, without its token.
#[derive(Serialize)]
struct Line {
    name: String,
    server: String,
    ca_file: Option<PathBuf>,
    in_use: bool,
}

const CONTEXTS: Columns = &["name", "in_use", "server", "ca_file"];

/// Names the variables that override the context in use.
pub(in crate::commands) fn name_variables_before(context: &Context) {
    if std::env::var("WILLOW_SERVER").is_ok_and(|server| !context.is_for(&server)) {
        eprintln!("note: the variable WILLOW_SERVER is set, and overrides the server of the context");
    }
    for variable in ["WILLOW_TOKEN", "WILLOW_TOKEN_FILE"].into_iter().filter(|name| std::env::var_os(name).is_some()) {
        eprintln!("note: the variable {variable} is set, and overrides the token of the context");
    }
}

pub(crate) fn run(verb: Verb, output: &Output) -> Result<(), Failure> {
    let mut contexts = Contexts::load()?;
    match verb {
        Verb::List => {
            let line = |(name, context): (&String, &Context)| Line {
                name: name.clone(),
                server: context.server.clone(),
                ca_file: context.ca_file.clone(),
                in_use: contexts.in_use.as_ref() == Some(name),
            };
            let lines: Vec<Line> = contexts.contexts.iter().map(line).collect();
            return output.list(&lines, CONTEXTS);
        }
        Verb::Use { name } => {
            name_variables_before(contexts.get(&name)?);
            contexts.in_use = Some(name);
        }
        Verb::Delete { name } => {
            if !contexts.get(&name)?.token.is_empty() {
                eprintln!("its token is still valid; `willow access revoke` revokes the tokens of an identity");
            }
            contexts.contexts.remove(&name);
            contexts.in_use = contexts.in_use.filter(|in_use| *in_use != name);
        }
    }
    contexts.save()
}
