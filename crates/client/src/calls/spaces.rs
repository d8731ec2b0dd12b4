//! Calls about spaces. [`Options::space`](crate::Options::space) chooses the space of all other calls.

use http::Method;
use willow_api::{
    erasure::{EraseRequest, Erasure},
    path::segment,
    space::{CreateSpaceRequest, IsolateSpaceRequest, PatchSpaceRequest, Space, Spaces},
};

use crate::{Client, Error, transport::Call};

impl Client {
    /// Creates a space.
    ///
    /// # Errors
    /// `ALREADY_EXISTS`, `INVALID_NAME`. For others, see [`Error`].
    pub async fn create_space(&self, request: &CreateSpaceRequest) -> Result<Space, Error> {
        let call = Call::new(Method::POST, "/v1/spaces".into()).json(request)?;
        self.change(call, request.request_id.as_deref()).await
    }

    /// All spaces by name.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn spaces(&self) -> Result<Spaces, Error> {
        self.read(Call::new(Method::GET, "/v1/spaces".into())).await
    }

    /// A page of the spaces by name. `page_token` is the `next_page_token` of the previous page. Without `limit`, the page has
    /// all remaining spaces.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn page_of_spaces(&self, limit: Option<u32>, page_token: Option<&str>) -> Result<Spaces, Error> {
        let limit = limit.map(|limit| format!("limit={limit}"));
        let page_token = page_token.map(|token| format!("page_token={}", segment(token)));
        let parameters: Vec<String> = limit.into_iter().chain(page_token).collect();
        if parameters.is_empty() {
            return self.spaces().await;
        }
        self.read(Call::new(Method::GET, format!("/v1/spaces?{}", parameters.join("&")))).await
    }

    /// One space.
    ///
    /// # Errors
    /// `SPACE_NOT_FOUND`. For others, see [`Error`].
    pub async fn space(&self, name: &str) -> Result<Space, Error> {
        self.read(Call::new(Method::GET, format!("/v1/spaces/{}", segment(name)))).await
    }

    /// Changes the settings of a space.
    ///
    /// # Errors
    /// `SPACE_NOT_FOUND`. For others, see [`Error`].
    pub async fn update_space(&self, name: &str, request: &PatchSpaceRequest) -> Result<Space, Error> {
        let call = Call::new(Method::PATCH, format!("/v1/spaces/{}", segment(name))).json(request)?;
        self.change(call, request.request_id.as_deref()).await
    }

    /// Gives a space nodes of its own, while it is used. This returns when the move is certain. The space has arrived when
    /// `moving_to` is gone from [`Client::space`].
    ///
    /// # Errors
    /// `SPACE_NOT_FOUND`, `NODE_NOT_FOUND`. For others, see [`Error`].
    pub async fn isolate_space(&self, name: &str, request: &IsolateSpaceRequest) -> Result<Space, Error> {
        let call = Call::new(Method::POST, format!("/v1/spaces/{}/isolate", segment(name))).json(request)?;
        self.change(call, request.request_id.as_deref()).await
    }

    /// Starts or continues to erase everything in a space that has one key value. Repeat it with [`Erasure::resume_token`] until
    /// there is none.
    ///
    /// # Errors
    /// `SPACE_NOT_FOUND`, `INVALID_KEY_VALUES`. For others, see [`Error`].
    pub async fn erase(&self, space: &str, request: &EraseRequest) -> Result<Erasure, Error> {
        let call = Call::new(Method::POST, format!("/v1/spaces/{}/erase", segment(space))).json(request)?;
        self.change(call, request.request_id.as_deref()).await
    }

    /// Deletes a space with everything in it.
    ///
    /// # Errors
    /// `SPACE_NOT_FOUND`. For others, see [`Error`].
    pub async fn delete_space(&self, name: &str) -> Result<Space, Error> {
        self.change(Call::new(Method::DELETE, format!("/v1/spaces/{}", segment(name))), None).await
    }

    /// Like [`Client::delete_space`], but also works if the nodes of the space are lost. If they work, and only cannot be
    /// reached, they may still serve callers of the deleted space for some time.
    ///
    /// # Errors
    /// `SPACE_NOT_FOUND`. For others, see [`Error`].
    pub async fn delete_lost_space(&self, name: &str) -> Result<Space, Error> {
        self.change(Call::new(Method::DELETE, format!("/v1/spaces/{}?force=true", segment(name))), None).await
    }
}
