//! `willow session`.

use std::time::Duration;

use clap::Subcommand;
use willow_api::{keys::SessionId, lock::CreateSessionRequest};
use willow_client::Client;
use willow_model::fields;

use crate::commands::print_query;
use crate::{
    args::{QueryArguments, duration, ms},
    output::{Output, SESSIONS, failure::Failure},
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Start a session
    Create {
        /// Lease duration of the session
        #[arg(long, value_parser = duration)]
        ttl: Option<Duration>,
        /// Owner name, visible to other clients
        #[arg(long)]
        owner: Option<String>,
    },
    /// List sessions, without their secret ids
    #[command(visible_alias = "list")]
    Query(QueryArguments),
    /// Renew the lease of a session
    Heartbeat {
        /// Session id
        session: SessionId,
    },
    /// End a session and release all its locks
    End {
        /// Session id
        session: SessionId,
    },
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    let sessions = client.sessions();
    match verb {
        Verb::Create { ttl, owner } => {
            let request = CreateSessionRequest { ttl_ms: ttl.map(ms), owner, request_id: None };
            output.one(&sessions.create(&request).await?)
        }
        Verb::Query(query) => {
            let fields = ("session", &fields::SESSIONS);
            print_query(&query, |query| sessions.query_all(query), output, fields, SESSIONS).await
        }
        Verb::Heartbeat { session } => output.one(&sessions.heartbeat(session).await?),
        Verb::End { session } => output.one(&sessions.end(session).await?),
    }
}
