//! Calls about access control: identities, and what they may do.

use http::Method;
use willow_api::{
    access::{
        AccessList, CanReply, CanRequest, CreateIdentityRequest, CreateTokenRequest, DeletedIdentity, Identity,
        IdentityWithToken, PutIssuerRequest, UpdateIdentityRequest,
    },
    path::segment,
    queue::DoneReply,
};

use crate::{Client, Error, transport::Call};

impl Client {
    /// Who may do what: all identities, and all issuers of signed tokens.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn access(&self) -> Result<AccessList, Error> {
        self.read(Call::new(Method::GET, "/v1/access".into())).await
    }

    /// Adds an identity. Only this reply has its token. The first identity must be an administrator. From then on, every
    /// call needs a proof.
    ///
    /// # Errors
    /// `ALREADY_EXISTS`, `INVALID_GRANT`, `NO_ADMINISTRATOR`. For others, see [`Error`].
    pub async fn create_identity(&self, request: &CreateIdentityRequest) -> Result<IdentityWithToken, Error> {
        self.change(Call::new(Method::POST, "/v1/access/identities".into()).json(request)?, None).await
    }

    /// Changes an identity. What the request does not mention stays as it is.
    ///
    /// # Errors
    /// `IDENTITY_NOT_FOUND`, `INVALID_GRANT`, `NO_ADMINISTRATOR`. For others, see [`Error`].
    pub async fn update_identity(&self, name: &str, request: &UpdateIdentityRequest) -> Result<Identity, Error> {
        self.change(Call::new(Method::PATCH, identity(name)).json(request)?, None).await
    }

    /// Deletes an identity.
    ///
    /// # Errors
    /// `IDENTITY_NOT_FOUND`, `NO_ADMINISTRATOR`. For others, see [`Error`].
    pub async fn delete_identity(&self, name: &str) -> Result<DeletedIdentity, Error> {
        self.change(Call::new(Method::DELETE, identity(name)), None).await
    }

    /// Gives an identity a new token. Only this reply has it. The old one stays valid for a while.
    ///
    /// # Errors
    /// `IDENTITY_NOT_FOUND`. For others, see [`Error`].
    pub async fn create_token(&self, name: &str, request: &CreateTokenRequest) -> Result<IdentityWithToken, Error> {
        self.change(Call::new(Method::POST, format!("{}/tokens", identity(name))).json(request)?, None).await
    }

    /// Adds or replaces an issuer of signed tokens (JWT).
    ///
    /// # Errors
    /// `INVALID_NAME`. For others, see [`Error`].
    pub async fn put_issuer(&self, name: &str, request: &PutIssuerRequest) -> Result<DoneReply, Error> {
        self.change(Call::new(Method::PUT, issuer(name)).json(request)?, None).await
    }

    /// Deletes an issuer. Its tokens then prove nothing any more.
    ///
    /// # Errors
    /// `IDENTITY_NOT_FOUND`. For others, see [`Error`].
    pub async fn delete_issuer(&self, name: &str) -> Result<DoneReply, Error> {
        self.change(Call::new(Method::DELETE, issuer(name)), None).await
    }

    /// Whether you, or another identity, may do something, and why.
    ///
    /// # Errors
    /// `IDENTITY_NOT_FOUND`, `INVALID_GRANT`. For others, see [`Error`].
    pub async fn can(&self, request: &CanRequest) -> Result<CanReply, Error> {
        self.read(Call::new(Method::POST, "/v1/access/can".into()).json(request)?).await
    }
}

fn identity(name: &str) -> String {
    format!("/v1/access/identities/{}", segment(name))
}

fn issuer(name: &str) -> String {
    format!("/v1/access/issuers/{}", segment(name))
}
