//! Refreshes the keys of issuers in the background.

use std::{sync::Arc, time::Duration};

use crate::app::App;

/// How often the keys of issuers are read again, even if no token asks for it. Keys that an issuer has withdrawn count until then.
const REFRESH_EVERY: Duration = Duration::from_secs(300);
/// How often new issuers are looked for.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Fetches the keys of all issuers that publish them, periodically. Never completes.
pub(super) async fn run(app: Arc<App>) {
    let mut waited = Duration::ZERO;
    loop {
        let is_due = waited >= REFRESH_EVERY;
        for url in app.signed_tokens.urls_to_refresh(&app.backend.directory(), is_due) {
            let app = Arc::clone(&app);
            // An issuer that does not respond must not delay the others.
            tokio::spawn(async move { app.read_issuer_keys(&url).await });
        }
        waited = if is_due { Duration::ZERO } else { waited + LOOK_EVERY };
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
