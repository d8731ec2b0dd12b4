//! Checks of rate limits.

use http::Method;
use willow_api::{
    Costs, KeyValues,
    check::{CheckEntry, CheckReply, CheckRequest},
};

use crate::{Client, Error, transport::Call};

impl Client {
    /// Counts a request under all rate limits that apply to its entries, or under none. It never waits, and there is nothing
    /// to release.
    ///
    /// # Errors
    /// See [`Error`]. A refusal is not an error: test [`CheckReply::allowed`].
    pub async fn check(&self, request: &CheckRequest) -> Result<CheckReply, Error> {
        let call = Call::new(Method::POST, "/v1/limiter/check".into()).json(request)?;
        self.change(call, request.request_id.as_deref()).await
    }

    /// [`Client::check`] for one set of key values, with an amount of 1.
    ///
    /// # Errors
    /// See [`Error`]. A refusal is not an error: test [`CheckReply::allowed`].
    pub async fn check_one(&self, key_values: KeyValues) -> Result<CheckReply, Error> {
        let entry =
            CheckEntry { key_values: key_values.into(), amount: None, costs: Costs::new(), already_used: false };
        self.check(&CheckRequest { entries: vec![entry], request_id: None }).await
    }

    /// Counts usage that has already happened, such as the tokens of a response, even beyond the limits. Rules without a unit count
    /// 1 if `used` is empty, and otherwise nothing.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn record_usage(&self, key_values: KeyValues, used: Costs) -> Result<CheckReply, Error> {
        let entry = CheckEntry { key_values: key_values.into(), amount: None, costs: used, already_used: true };
        self.check(&CheckRequest { entries: vec![entry], request_id: None }).await
    }
}
