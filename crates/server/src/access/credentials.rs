//! What the caller of a stream presented at its start. A stream can last longer than a token, so this is checked again.

use http::{HeaderMap, header};
use tokio_util::sync::CancellationToken;
use willow_core::Refusal;

use super::identify::{Unidentified, identify};
use crate::{
    app::{App, Source},
    auth::{ClientCertificate, Principal},
    convert::refusal,
    reply::Failure,
};

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    principal: Principal,
    /// Only the header `Authorization`.
    headers: HeaderMap,
    certificate: Option<ClientCertificate>,
    /// Cancelled when the certificate is not valid any more.
    end: CancellationToken,
}

impl Credentials {
    pub(crate) fn new(
        principal: &Principal,
        headers: &HeaderMap,
        certificate: Option<&ClientCertificate>,
        end: &CancellationToken,
    ) -> Self {
        let authorizations = headers.get_all(header::AUTHORIZATION).iter();
        let headers = authorizations.map(|value| (header::AUTHORIZATION, value.clone())).collect();
        Self { principal: principal.clone(), headers, certificate: certificate.cloned(), end: end.clone() }
    }

    /// Refuses the caller if they could not start the same stream now.
    pub(crate) async fn confirm(&self, app: &App) -> Result<(), Failure> {
        if !app.backend.has_new_directory() {
            app.catch_up_on_rights(Source::Replica).await?;
        }
        app.confirm_rights(&self.principal, None)?;
        let now = || identify(app, &self.headers, self.certificate.as_ref());
        let now = match now() {
            Err(Unidentified { keys_url: Some(url), .. }) => {
                app.read_issuer_keys(&url).await;
                now()
            }
            now => now,
        };
        let now = now.map_err(|Unidentified { failure, .. }| failure)?;
        if self.end.is_cancelled() || now.grants_version() != self.principal.grants_version() {
            return Err(refusal::problem(Refusal::RightsChanged).into());
        }
        Ok(())
    }
}
