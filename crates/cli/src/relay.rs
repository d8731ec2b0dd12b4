//! `willow relay`: the options, and where the address of the database comes from.

use std::{net::SocketAddr, path::PathBuf, process::ExitCode, time::Duration};

use willow_client::{Client, stop_signal};
use willow_relay::{Database, Error, Settings, TABLES};

use crate::{
    args::duration,
    connection::variable,
    output::{Output, failure::Failure},
};

/// The address of the database, which usually has a password.
const DATABASE: &str = "WILLOW_DATABASE";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Database URL, such as postgresql://USER@HOST/DATABASE [default: the variable WILLOW_DATABASE]
    database: Option<String>,
    /// File with the database URL, which keeps the password out of the process list
    #[arg(long, value_name = "FILE", env = "WILLOW_DATABASE_FILE", conflicts_with = "database")]
    database_file: Option<PathBuf>,
    /// Serve Prometheus metrics at this address, such as 127.0.0.1:9187
    #[arg(long, value_name = "ADDRESS:PORT")]
    metrics: Option<SocketAddr>,
    /// Statement timeout. If the database does not respond, the relay reconnects
    #[arg(long, value_name = "DURATION", value_parser = statement_timeout, default_value = "10s")]
    statement_timeout: Duration,
    /// Only print the SQL that creates the tables
    #[arg(long)]
    print_sql: bool,
}

fn statement_timeout(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_secs(1)..=Duration::from_secs(3600);
    Some(duration(text)?).filter(|time| allowed.contains(time)).ok_or_else(|| "it can be from 1s to 1h".to_owned())
}

impl Arguments {
    pub(crate) fn prints_sql(&self) -> bool {
        self.print_sql
    }

    fn database(&self) -> Result<Database, Failure> {
        let address = match (&self.database, &self.database_file) {
            (Some(address), _) => Some(address.clone()),
            (None, Some(file)) => {
                let text = willow_input::text::read(file);
                Some(text.map_err(|error| Failure::usage(format!("{}: {error}", file.display())))?)
            }
            // As for `psql`, the environment can say everything.
            (None, None) => {
                let has_host = ["PGHOST", "PGHOSTADDR"].iter().any(|name| std::env::var_os(name).is_some());
                variable(DATABASE)?.or_else(|| has_host.then(String::new))
            }
        };
        let missing = || {
            Failure::usage(format!(
                "which database? Name it as postgresql://USER@HOST/DATABASE, in the variable {DATABASE}, or with --database-file"
            ))
        };
        let database: Database = address.ok_or_else(missing)?.parse().map_err(Failure::usage)?;
        if self.database.is_some() && database.has_password() {
            eprintln!(
                "all local users can see the password in the arguments; the variable {DATABASE} and --database-file keep \
                 it secret"
            );
        }
        Ok(database)
    }
}

pub(crate) fn print_sql(output: &Output) -> Result<(), Failure> {
    output.line(TABLES.trim_end())
}

/// Works until a signal stops it.
pub(crate) async fn run(client: &Client, arguments: Arguments) -> Result<ExitCode, Failure> {
    let database = arguments.database()?;
    let settings = Settings { metrics_at: arguments.metrics, statement_timeout: arguments.statement_timeout };
    tokio::select! {
        ended = Box::pin(willow_relay::run(&database, client, settings)) => {
            ended.map_err(|error| match error {
                Error::BadAddress(_) => Failure::usage(error),
                error => Failure::Other(error.into()),
            })?;
        }
        () = stop_signal() => {}
    }
    Ok(ExitCode::SUCCESS)
}
