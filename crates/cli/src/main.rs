//! The program `willow`: the server, and a command for every call of the API.
//!
//! ```text
//!  arguments ─► args (key values, queries, durations) ─► commands ─► willow-client ─► output
//!                                                   server, dev, bench, run_command
//! ```
//! Data goes to stdout, and messages go to stderr. `docs/reference/cli.md` explains how to quote key values, and what the exit
//! codes mean.

/// As that of the standard library. But if stderr has no reader any more, such as a terminal that was closed, this program goes
/// on, and does not panic.
macro_rules! eprintln {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let _written = writeln!(std::io::stderr(), $($text)*);
    }};
}

mod args;
mod bench;
mod commands;
mod connection;
mod dev;
mod document;
mod embedded;
mod exec;
mod help;
mod os;
mod output;
#[cfg(test)]
mod promises;
mod quote;
mod relay;
mod secret;
mod server;

use std::{ffi::OsString, process::ExitCode, time::Duration};

use clap::{
    ArgMatches, CommandFactory, FromArgMatches as _, Parser, Subcommand,
    error::{ContextKind, ContextValue, ErrorKind},
};
use willow_client::{Client, Options};

use commands::{admin, apps, diagnose, limits, locks, queues};
use output::failure::Failure;
use output::{Format, Output};

/// The heading in the help for options that every command has. Only commands that call a server use them.
const CALLS: &str = "Client options";

#[derive(Parser)]
#[command(
    name = "willow",
    version = option_env!("WILLOW_BUILD_VERSION").unwrap_or(env!("CARGO_PKG_VERSION")),
    about = "Locks, limits and a work queue, addressed by key values",
    max_term_width = 100
)]
struct Args {
    #[command(flatten)]
    connection: connection::Connection,
    /// Space to use; with `-`, queries for locks, rules, counters and queues search all spaces [default: WILLOW_SPACE,
    /// otherwise the space `default`]
    // The variable is not an `env` of this option. Otherwise, it would also choose the space of a backup.
    #[arg(long, global = true, help_heading = CALLS)]
    space: Option<String>,
    /// Output format
    #[arg(long, short, global = true, help_heading = CALLS, value_enum, default_value_t = Format::Table)]
    output: Format,
    /// Request timeout, in addition to the time of --wait
    #[arg(long, global = true, help_heading = CALLS, value_parser = args::duration, default_value = "30s")]
    timeout: Duration,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Show bottlenecks, and what is in flight, waiting and failing
    Overview,
    /// Show the wait chain of an item: what blocks it, who holds that, what the holder is waiting for, and so on
    Why(queues::find_item::WhichItem),
    /// Deadlocks: requests that wait for each other
    #[command(subcommand)]
    Deadlock(diagnose::why::DeadlockVerb),
    /// Locks: exclusive (mutex), shared and semaphore
    #[command(subcommand)]
    Lock(locks::lock::Verb),
    /// Sessions, which hold locks
    #[command(subcommand)]
    Session(locks::session::Verb),
    /// Rules: concurrency limits, rate limits and quotas
    #[command(subcommand)]
    Rule(limits::rule::Verb),
    /// Overrides: different limits for subsets of a rule
    #[command(subcommand)]
    Override(limits::rule::OverrideVerb),
    /// Shares: guaranteed parts of a rule's limit, which others can borrow while they are idle
    #[command(subcommand)]
    Share(limits::share::Verb),
    /// Counters: usage that rules limit
    #[command(subcommand)]
    Counter(limits::counter::Verb),
    /// Holds: increments with a lease
    #[command(subcommand)]
    Hold(limits::counter::HoldVerb),
    /// Buckets: current usage of each limit
    #[command(subcommand)]
    Bucket(limits::bucket::Verb),
    /// Check a request against rate limits, or show which limits apply and why
    #[command(subcommand)]
    Limit(limits::rule::LimitVerb),
    /// Queues
    #[command(subcommand)]
    Queue(queues::queue::Verb),
    /// Items (jobs, tasks) of a queue
    #[command(subcommand, visible_alias = "job", aliases = ["jobs", "task"])]
    Item(queues::item::Verb),
    /// Item groups: fan-out and fan-in
    #[command(subcommand)]
    Group(queues::group::Verb),
    /// Channels of a queue
    #[command(subcommand)]
    Channel(queues::channel::Verb),
    /// Dead-letter queue: items that exhausted their attempts or expired
    #[command(subcommand, visible_alias = "dlq")]
    DeadLetter(queues::dead_letter::Verb),
    /// Schedules: recurring items (cron jobs)
    #[command(subcommand, visible_alias = "cron")]
    Schedule(queues::schedule::Verb),
    /// Recently finished work of a queue
    #[command(subcommand)]
    History(queues::history::Verb),
    /// Apply a file that declares queues, tasks, rules and schedules
    Apply(apps::apply::Arguments),
    /// Print the queues, rules and schedules as a file for `willow apply`
    Export(apps::export::Arguments),
    /// Apps: the owners of declared queues, tasks, rules and schedules
    #[command(subcommand)]
    App(apps::Verb),
    /// Task workers: their versions, tasks and slots
    #[command(subcommand)]
    Worker(apps::worker::Verb),
    /// Simulate past wait times with a different limit, share or number of workers
    #[command(subcommand, name = "whatif")]
    WhatIf(diagnose::what_if::Verb),
    /// Show who changed rules, queues and other settings
    Changes(diagnose::changes::Arguments),
    /// Spaces: separate namespaces for locks, limits and queues
    #[command(subcommand)]
    Space(admin::space::Verb),
    /// Cluster nodes, leadership and backups
    #[command(subcommand)]
    Cluster(admin::cluster::Verb),
    /// Authentication and authorization: identities, tokens and grants
    #[command(subcommand)]
    Access(admin::access::Verb),
    /// Log in to a server with your account or a token; later commands use that server and login
    Login(admin::login::Login),
    /// Log out and remove the stored token
    Logout,
    /// Contexts: servers that you have logged in to
    #[command(subcommand)]
    Context(admin::context::Verb),
    /// TLS certificates for servers and clients
    #[command(subcommand)]
    Tls(admin::tls::Verb),
    /// Run a server
    Server(Box<server::Arguments>),
    /// Enqueue rows of a PostgreSQL table as soon as their transaction commits (transactional outbox)
    Relay(relay::Arguments),
    /// Run a development server with sample data
    Dev(dev::Arguments),
    /// Benchmark a server; starts one if --server is not given
    Bench(bench::Arguments),
    /// Print a shell completion script
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write man pages to a directory
    Man {
        /// Output directory
        folder: std::path::PathBuf,
    },
}

/// With the allocator of glibc, a server with 32 clients hands out a third fewer items a second.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    os::allow_huge_pages();
    if let Some(code) = exec::supervisor::run_if_asked() {
        return code;
    }
    match run(parse()) {
        Ok(code) => code,
        Err(failure) => failure.report(),
    }
}

/// Reads the arguments. If they are wrong, the error shows the usage of the command. Clap's own usage would show all
/// given options as if they were required, and those from the environment, too.
fn parse() -> Args {
    let read = |matches: ArgMatches| {
        let args = Args::from_arg_matches(&matches)?;
        Ok(Args { connection: args.connection.without_environment(&matches), ..args })
    };
    Args::command().try_get_matches().and_then(read).unwrap_or_else(|mut error| {
        let words: Vec<OsString> = std::env::args_os().skip(1).collect();
        if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand) {
            help::layout(Args::command(), &words).try_get_matches().err().unwrap_or(error).exit();
        }
        let mut command = Args::command();
        command.build();
        for word in &words {
            command = command.find_subcommand(word).cloned().unwrap_or(command);
        }
        if error.kind() == ErrorKind::InvalidUtf8 {
            let text = format!(
                "{} is not UTF-8; only names of files and the command after `--` can be so",
                not_utf8(&words, &command)
            );
            error = command.error(ErrorKind::InvalidUtf8, text);
        }
        error.insert(ContextKind::Usage, ContextValue::StyledStr(command.render_usage()));
        if let Some(ContextValue::String(argument)) = error.get(ContextKind::InvalidArg)
            && !argument.starts_with('-')
            && command.get_arguments().any(|option| option.get_long() == Some("query"))
        {
            let hint = format!("to choose only some, use --query '{}'", args::as_query(argument));
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
        }
        if let Some(ContextValue::String(word)) =
            error.get(ContextKind::InvalidSubcommand).or_else(|| error.get(ContextKind::InvalidArg))
            && let Some(hint) = hint_for(command.get_name(), word)
        {
            error.remove(ContextKind::SuggestedSubcommand);
            error.remove(ContextKind::SuggestedArg);
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
        }
        error.exit()
    })
}

/// What to use instead of a subcommand or an option that users know from other systems.
fn hint_for(command: &str, word: &str) -> Option<&'static str> {
    Some(match (command, word) {
        ("item", "retry") => {
            "`willow dead-letter retry` retries dead letters; `willow item run-now` skips a retry's backoff"
        }
        ("schedule", "add" | "create") => "`willow schedule set` creates or replaces a schedule",
        ("lock", "unlock") => "`willow lock release` releases a lock",
        ("enqueue", "--retries" | "--max-retries") => "`--max-attempts` counts the first attempt and all retries",
        ("willow", "work") | ("worker", "run" | "start") => "`willow item work` runs a worker",
        ("enqueue", "--max-duration" | "--time-limit") => "`--max-runtime` bounds one attempt",
        _ => return None,
    })
}

/// The argument or the variable that is not UTF-8.
fn not_utf8(words: &[OsString], command: &clap::Command) -> String {
    let is_invalid = |text: &OsString| text.to_str().is_none();
    if let Some(word) = words.iter().take_while(|word| *word != "--").find(|word| is_invalid(word)) {
        return format!("{word:?}");
    }
    let mut variables = command.get_arguments().filter_map(|option| option.get_env());
    let variable = variables.find(|name| std::env::var_os(name).is_some_and(|value| is_invalid(&value)));
    format!("the variable {}", variable.unwrap_or_default().display())
}

fn run(args: Args) -> Result<ExitCode, Failure> {
    let output = Output::new(args.output);
    match args.command {
        Command::Server(arguments) => server::run(*arguments)?,
        Command::Dev(arguments) => dev::run(arguments)?,
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Args::command(), "willow", &mut script);
            output.line(String::from_utf8_lossy(&script).trim_end())?;
        }
        Command::Man { folder } => man(&folder)?,
        Command::Relay(arguments) if arguments.prints_sql() => relay::print_sql(&output)?,
        Command::Tls(verb) => admin::tls::run(verb, &output)?,
        Command::Cluster(admin::cluster::Verb::Certs(arguments)) => admin::certs::run(&arguments, &output)?,
        Command::Context(verb) => admin::context::run(verb, &output)?,
        Command::Access(admin::access::Verb::Recover { data_dir }) => admin::access::recover(&data_dir, &output)?,
        command => {
            let space = match args.space {
                Some(space) => Some(space),
                None => connection::variable("WILLOW_SPACE")?,
            };
            // Access control is about the cluster. There, --space belongs to a grant.
            let space = space.filter(|space| !space.is_empty() && !matches!(command, Command::Access(_)));
            let space = if let Command::Space(verb) = &command { verb.runs_in().or(space) } else { space };
            let options = Options { timeout: args.timeout, space, ..Options::default() };
            let runtime =
                tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(anyhow::Error::from)?;
            if let Command::Bench(arguments) = command {
                let (server, options) = if args.connection.has_server() {
                    args.connection.resolve(options).map(|(server, options)| (Some(server), options))?
                } else {
                    // A server that the benchmark starts has only the space `default`, and no identities.
                    (None, Options { space: None, ..options })
                };
                runtime.block_on(bench::run(server.as_deref(), options, arguments, &output))?;
                return Ok(ExitCode::SUCCESS);
            }
            let (context, is_named) = (args.connection.context(), args.connection.has_server());
            let (server, options) = args.connection.resolve(options)?;
            match command {
                Command::Login(login) => runtime.block_on(admin::login::login(server, options, login))?,
                Command::Logout => runtime.block_on(admin::login::logout(server, options, context))?,
                Command::Cluster(admin::cluster::Verb::Restore(arguments)) => {
                    let server = commands::restore::Server { url: server, options, is_named };
                    runtime.block_on(commands::restore::run(&server, &arguments, &output))?;
                }
                command => return runtime.block_on(call(command, &Client::with_options(&server, options)?, &output)),
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn call(command: Command, client: &Client, output: &Output) -> Result<ExitCode, Failure> {
    match command {
        Command::Lock(locks::lock::Verb::Run(run)) => return commands::run_command::with_lock(client, run).await,
        Command::Hold(limits::counter::HoldVerb::Run(run)) => {
            return commands::run_command::with_hold(client, run).await;
        }
        Command::Item(queues::item::Verb::Borrow(arguments)) => {
            return queues::borrow::run(client, *arguments).await;
        }
        Command::Overview => diagnose::overview::run(client, output).await?,
        Command::Why(which) => {
            diagnose::why::of_item(client, &which.queue, which.find_next(client).await?, output).await?;
        }
        Command::Deadlock(diagnose::why::DeadlockVerb::List) => diagnose::why::deadlocks(client, output).await?,
        Command::Bucket(verb) => limits::bucket::run(client, verb, output).await?,
        Command::Lock(verb) => locks::lock::run(client, verb, output).await?,
        Command::Session(verb) => locks::session::run(client, verb, output).await?,
        Command::Rule(verb) => limits::rule::run(client, verb, output).await?,
        Command::Override(verb) => limits::rule::run_override(client, verb, output).await?,
        Command::Share(verb) => limits::share::run(client, verb, output).await?,
        Command::Limit(verb) => limits::rule::run_limit(client, verb, output).await?,
        Command::Counter(verb) => limits::counter::run(client, verb, output).await?,
        Command::Hold(verb) => limits::counter::run_hold(client, verb, output).await?,
        Command::Queue(verb) => queues::queue::run(client, verb, output).await?,
        Command::Item(verb) => queues::item::run(client, verb, output).await?,
        Command::Group(verb) => queues::group::run(client, verb, output).await?,
        Command::Channel(verb) => queues::channel::run(client, verb, output).await?,
        Command::DeadLetter(verb) => queues::dead_letter::run(client, verb, output).await?,
        Command::Schedule(verb) => queues::schedule::run(client, verb, output).await?,
        Command::History(verb) => queues::history::run(client, verb, output).await?,
        Command::Apply(arguments) => apps::apply::run(client, arguments, output).await?,
        Command::Export(arguments) => apps::export::run(client, arguments, output).await?,
        Command::App(verb) => apps::run(client, verb, output).await?,
        Command::Worker(verb) => apps::worker::run(client, verb, output).await?,
        Command::WhatIf(verb) => diagnose::what_if::run(client, verb, output).await?,
        Command::Changes(arguments) => diagnose::changes::run(client, arguments, output).await?,
        Command::Space(verb) => admin::space::run(client, verb, output).await?,
        Command::Cluster(verb) => admin::cluster::run(client, verb, output).await?,
        Command::Access(verb) => return admin::access::run(client, verb, output).await,
        Command::Relay(arguments) => return relay::run(client, arguments).await,
        Command::Bench(_)
        | Command::Server(_)
        | Command::Dev(_)
        | Command::Tls(_)
        | Command::Login(_)
        | Command::Logout
        | Command::Context(_)
        | Command::Completion { .. }
        | Command::Man { .. } => {
            unreachable!("handled before a client is made")
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes one page for each command and subcommand.
fn man(folder: &std::path::Path) -> Result<(), Failure> {
    std::fs::create_dir_all(folder).map_err(anyhow::Error::from)?;
    clap_mangen::generate_to(Args::command(), folder).map_err(anyhow::Error::from)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_arguments_are_consistent() {
        Args::command().debug_assert();
    }

    /// The server measures its memory from outside. If it only seemed to need much, it would store nothing more.
    #[cfg(target_os = "linux")]
    #[test]
    fn failure_55_deleted_data_needs_no_memory() {
        let resident = || os::resident_kb().unwrap();
        let before = resident();
        let mut items: Vec<_> = (0..1_000_000_u64).map(|number| vec![number; 12]).collect();
        assert!(resident() > before + 90_000);
        // Other data stays in between: a block in each megabyte.
        items.retain(|item| item[0] % 10_000 == 0);
        items.shrink_to_fit();
        let started = std::time::Instant::now();
        while resident() > before + 30_000 {
            assert!(started.elapsed() < Duration::from_secs(60), "{} kB of {before} kB", resident());
            willow_server::give_memory_back();
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}
