//! `willow lock`.

use std::{os::unix::process::parent_id, time::Duration};

use clap::Subcommand;
use willow_api::{
    ErrorCode, Id, KeyValues, Revision,
    keys::SessionId,
    lock::{AcquireRequest, HeldLockRequest, LockSpec, ValidateRequest},
};
use willow_client::Client;
use willow_model::fields;

use crate::commands::{
    diagnose::{keys::KeysArguments, lookalikes, watch::watch},
    id_of, print_query,
};
use crate::{
    args::{QueryArguments, duration, groups::Also, key_values, lock_mode::Mode, ms, owner, read_query},
    commands::{interrupt, run_command},
    output::{Format, GRANTS, LOCKS, Output, failure::Failure, human_ms},
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Acquire a lock and print its fencing token
    Acquire(Acquire),
    /// Release a lock
    Release(Held),
    /// Renew the lease of the session that holds a lock
    Heartbeat(Held),
    /// Downgrade an exclusive lock to a shared lock
    Downgrade(Held),
    /// Check whether a fencing token is valid
    Validate {
        #[command(flatten)]
        lock: Which,
        /// Fencing token to check
        token: u64,
    },
    /// Show the holders and waiters of a lock
    Get(Which),
    /// Show the wait chain of a lock: its holder, what that holder is waiting for, and so on
    Why(Which),
    /// List recent lock holders, newest first
    History(super::lock_history::Arguments),
    /// List locks in use
    #[command(visible_alias = "list")]
    Query(QueryArguments),
    /// Show the keys of locks, and the most frequent values of each key
    Keys(KeysArguments),
    /// Print a line whenever the holders or waiters of a lock change, until you press Ctrl-C
    Watch {
        /// Query that selects locks, such as 'election = "payments"'; `-` reads standard input
        #[arg(default_value = "")]
        query: String,
    },
    /// Revoke a lock from its holders; this is recorded in the audit log
    ForceRelease {
        #[command(flatten)]
        lock: Which,
        /// Operator name for the audit log
        #[arg(long)]
        by: Option<String>,
        /// Reason for the audit log
        #[arg(long)]
        reason: Option<String>,
    },
    /// Run a command while holding a lock; the command is stopped before the lease can expire
    Run(run_command::LockArguments),
}

#[derive(clap::Args)]
pub(crate) struct Acquire {
    /// Key values to lock, such as repo=willow branch=main
    #[arg(required = true, value_name = "KEY=VALUE")]
    key_values: Vec<String>,
    #[command(flatten)]
    also: Also,
    #[command(flatten)]
    mode: Mode,
    /// Session that will hold the lock [default: a new session]
    #[arg(long)]
    session: Option<SessionId>,
    /// Lease duration of the session
    #[arg(long, value_parser = duration)]
    ttl: Option<Duration>,
    /// Timeout for waiting for the lock
    #[arg(long, value_parser = duration, default_value = "0s")]
    wait: Duration,
    /// Owner name, visible to other clients [default: user@host:pid]
    #[arg(long)]
    owner: Option<String>,
    /// Idempotency key: a retry with the same id returns the recorded response
    #[arg(long)]
    request_id: Option<String>,
}

/// A lock that exists.
#[derive(clap::Args)]
pub(crate) struct Which {
    /// The lock's key values, such as repo=willow branch=main, or its id
    #[arg(required = true, value_name = "KEY=VALUE")]
    lock: Vec<String>,
}

impl Which {
    async fn id(&self, client: &Client) -> Result<Id, Failure> {
        let pages = |query| client.locks().query_all(query);
        id_of(&self.lock, pages, |lock| (lock.id, &lock.key_values), ErrorCode::LockNotFound).await
    }
}

#[derive(clap::Args)]
pub(crate) struct Held {
    #[command(flatten)]
    lock: Which,
    /// Session that holds the lock, as printed by `lock acquire`
    #[arg(long)]
    session: SessionId,
    /// Fencing token of the lock
    #[arg(long)]
    token: Option<u64>,
}

impl Held {
    fn request(&self) -> HeldLockRequest {
        HeldLockRequest { session: self.session, token: self.token.map(Revision), request_id: None }
    }
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    let locks = client.locks();
    match verb {
        Verb::Acquire(acquire) => take(client, acquire, output).await,
        Verb::Release(held) => output.one(&locks.release(held.lock.id(client).await?, &held.request()).await?),
        Verb::Heartbeat(held) => output.one(&locks.heartbeat(held.lock.id(client).await?, &held.request()).await?),
        Verb::Downgrade(held) => output.one(&locks.downgrade(held.lock.id(client).await?, &held.request()).await?),
        Verb::Validate { lock, token } => {
            let request = ValidateRequest { token: Revision(token) };
            output.one(&locks.validate(lock.id(client).await?, &request).await?)
        }
        Verb::Get(lock) => output.one(&locks.get(lock.id(client).await?).await?),
        Verb::Why(lock) => crate::commands::diagnose::why::of_lock(client, lock.id(client).await?, output).await,
        Verb::History(arguments) => super::lock_history::run(client, arguments, output).await,
        Verb::Query(query) => {
            print_query(&query, |query| locks.query_all(query), output, ("lock", &fields::LOCKS), LOCKS).await
        }
        Verb::Keys(keys) => keys.show(async |request| locks.facets(request).await, output).await,
        Verb::Watch { query } => watch(locks.follow(&read_query(&query)?), output).await,
        Verb::ForceRelease { lock, by, reason } => {
            output.one(&locks.force_release(lock.id(client).await?, by.as_deref(), reason.as_deref()).await?)?;
            eprintln!("note: the old holder notices this at its next heartbeat; its work may continue until then");
            Ok(())
        }
        Verb::Run(_) => unreachable!("the caller handles it, because it has its own exit codes"),
    }
}

async fn take(client: &Client, acquire: Acquire, output: &Output) -> Result<(), Failure> {
    let locks = client.locks();
    let (permits, max_permits) = acquire.mode.permits();
    let has_id = acquire.request_id.is_some();
    // An existing session has an owner. The owner of a new one is the shell that called, because this program ends. If
    // the request has an id, another client may retry it, and it must be the same then.
    let owner = acquire.owner.or_else(|| (acquire.session.is_none() && !has_id).then(|| owner(parent_id())));
    let wanted = acquire.also.with(key_values(&acquire.key_values)?)?;
    let mode = Some(acquire.mode.mode());
    let mut request = AcquireRequest {
        session: acquire.session,
        ttl_ms: acquire.ttl.map(ms),
        wait_ms: Some(ms(acquire.wait)),
        owner,
        request_id: acquire.request_id,
        ..AcquireRequest::default()
    };
    if let [only] = &wanted[..] {
        let key_values = Some(only.clone().into());
        request = AcquireRequest { key_values, mode, permits, max_permits, ..request };
    } else {
        let lock = |lock: &KeyValues| LockSpec { key_values: lock.clone().into(), mode, permits, max_permits };
        request.locks = Some(wanted.iter().map(lock).collect());
    }
    let call = async |left| {
        let wait_ms = if has_id { request.wait_ms } else { Some(ms(left)) };
        locks.acquire(&AcquireRequest { wait_ms, ..request.clone() }).await
    };
    let holders = async || interrupt::holders(client, &wanted).await;
    let reply = interrupt::wait(client, acquire.wait, call, holders).await?;
    let shown = match output.format() {
        Format::Json => output.one(&reply),
        _ => output.list(&reply.locks, GRANTS),
    };
    match shown {
        Err(failure) if !has_id => {
            let give_back = async {
                if request.session.is_none() {
                    return client.sessions().end(reply.session).await.map(drop);
                }
                for grant in &reply.locks {
                    let held = HeldLockRequest { session: reply.session, token: Some(grant.token), request_id: None };
                    locks.release(grant.lock, &held).await?;
                }
                Ok(())
            };
            return Err(interrupt::give_back(failure, give_back).await);
        }
        shown => shown?,
    }
    lookalikes::note_other_locks(client, &wanted).await;
    if output.format() == Format::Table {
        eprintln!("session {}, lease expires in {}", reply.session, human_ms(reply.expires_in_ms));
        for grant in &reply.locks {
            eprintln!("to release it: willow lock release {} --session {}", grant.lock, reply.session);
        }
    }
    Ok(())
}
