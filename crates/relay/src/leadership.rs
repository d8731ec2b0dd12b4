//! Which of several relays works: the one whose session has an advisory lock. The others hold a shared lock, so that it knows of them.

use std::time::SystemTime;

use tokio_postgres::{error::SqlState, types::Type};

use crate::{
    Error,
    session::{Purpose, Session},
};

/// The first halves of the numbers of the locks. The second half is the number of the table.
const ACTIVE: i64 = 0x7769_6c6c;
const STANDBY: i64 = 0x7769_6c6d;

const KEY: &str = "(($1 << 32) | 'willow_relay'::regclass::oid::bigint)";
const HOLDERS: &str = "SELECT pid FROM pg_locks
    WHERE locktype = 'advisory' AND granted AND classid = $1::oid AND objid = 'willow_relay'::regclass::oid AND objsubid = 1
      AND database = (SELECT oid FROM pg_database WHERE datname = current_database()) AND pid <> pg_backend_pid()";

/// A process of the database. Its number alone can be used again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backend {
    process: i32,
    started: Option<SystemTime>,
}

/// What came of an attempt to take over.
#[derive(Debug)]
pub(crate) enum Role {
    /// This relay works, until its session ends.
    Active(Backend),
    /// This process of the database has the lock. `None` if it has just ended.
    Standby(Option<i32>),
}

pub(crate) async fn take_over(session: &Session) -> Result<Role, Error> {
    session.begin(Purpose::Count).await?;
    let lock = session.query_one(&format!("SELECT pg_try_advisory_lock({KEY})"), &[(&ACTIVE, Type::INT8)]).await?;
    // Shared locks are counted, so each attempt first gives up that of the last one.
    let unlock = format!(
        "SELECT pg_advisory_unlock_shared({KEY}) FROM pg_locks
         WHERE locktype = 'advisory' AND classid = $1::oid AND pid = pg_backend_pid()"
    );
    session.query(&unlock, &[(&STANDBY, Type::INT8)]).await?;
    let role = if lock.get(0) {
        // The others wait for the lock, so the database has to notice soon if this relay hangs or its machine disappears.
        // `idle_session_timeout` exists from PostgreSQL 14 on.
        let settings = format!(
            "SET tcp_keepalives_idle = 5; SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 2;
             SELECT set_config(name, '{}', false) FROM pg_settings WHERE name = 'idle_session_timeout';
             LISTEN willow_outbox",
            session.idle_timeout().as_millis()
        );
        session.execute(&settings).await?;
        let started = "SELECT max(backend_start) FROM pg_stat_activity WHERE pid = pg_backend_pid()";
        Role::Active(Backend { process: session.process(), started: session.query_one(started, &[]).await?.get(0) })
    } else {
        session.query(&format!("SELECT pg_try_advisory_lock_shared({KEY})"), &[(&STANDBY, Type::INT8)]).await?;
        Role::Standby(session.query(HOLDERS, &[(&ACTIVE, Type::INT8)]).await?.first().and_then(|row| row.get(0)))
    };
    session.commit().await?;
    Ok(role)
}

/// Whether another relay would take over.
pub(crate) async fn has_standby(session: &Session) -> Result<bool, Error> {
    Ok(!session.query(HOLDERS, &[(&STANDBY, Type::INT8)]).await?.is_empty())
}

/// Ends this relay's own earlier session if it still has the lock: behind a proxy, the database may not know that it was dropped.
pub(crate) async fn end_earlier_session(session: &Session, backend: Backend) -> Result<(), Error> {
    let terminate = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = $2 AND backend_start = $3 AND pid IN ({HOLDERS})"
    );
    let (process, started) = (backend.process, backend.started);
    match session
        .query(&terminate, &[(&ACTIVE, Type::INT8), (&process, Type::INT4), (&started, Type::TIMESTAMPTZ)])
        .await
    {
        // Then it ends by its idle timeout.
        Err(Error::Connection(error)) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => Ok(()),
        ended => ended.map(drop),
    }
}
