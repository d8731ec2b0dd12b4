//! Calls by which people log in at a provider (OpenID Connect).

use http::Method;
use willow_api::{
    login::{
        BeginLoginReply, BeginLoginRequest, FinishLoginRequest, LogOutReply, Login, Provider, ProviderList,
        PutProviderRequest,
    },
    path::segment,
    queue::DoneReply,
};

use crate::{Client, Error, transport::Call};

impl Client {
    /// Adds or replaces a provider at which people log in.
    ///
    /// # Errors
    /// `INVALID_FIELD` if the server cannot read the provider's settings. For others, see [`Error`].
    pub async fn put_provider(&self, name: &str, request: &PutProviderRequest) -> Result<Provider, Error> {
        self.change(Call::new(Method::PUT, provider(name)).json(request)?, None).await
    }

    /// Deletes a provider. All logins from there end at once.
    ///
    /// # Errors
    /// `IDENTITY_NOT_FOUND`. For others, see [`Error`].
    pub async fn delete_provider(&self, name: &str) -> Result<DoneReply, Error> {
        self.change(Call::new(Method::DELETE, provider(name)), None).await
    }

    /// The providers at which people can log in. This needs no token.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn providers(&self) -> Result<ProviderList, Error> {
        self.read(Call::new(Method::GET, "/v1/access/providers".into())).await
    }

    /// Starts a login. Send the browser to the URL in the reply.
    ///
    /// # Errors
    /// `IDENTITY_NOT_FOUND`. For others, see [`Error`].
    pub async fn begin_login(&self, request: &BeginLoginRequest) -> Result<BeginLoginReply, Error> {
        self.read(Call::new(Method::POST, "/v1/access/login/begin".into()).json(request)?).await
    }

    /// Finishes a login with the response of the provider, and returns a token for the person.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` if the provider does not vouch for them, `FORBIDDEN` if none of their groups has a grant. For others, see
    /// [`Error`].
    pub async fn finish_login(&self, request: &FinishLoginRequest) -> Result<Login, Error> {
        self.change(Call::new(Method::POST, "/v1/access/login/finish".into()).json(request)?, None).await
    }

    /// Ends the login whose token this client has.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` if it has ended already. For others, see [`Error`].
    pub async fn log_out(&self) -> Result<LogOutReply, Error> {
        self.change(Call::new(Method::POST, "/v1/access/logout".into()), None).await
    }
}

fn provider(name: &str) -> String {
    format!("/v1/access/providers/{}", segment(name))
}
