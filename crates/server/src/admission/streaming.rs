//! Long-lived responses, such as streams of events. They count as requests until they end.

use std::pin::Pin;

use axum::{
    body::{Body, HttpBody as _},
    response::Response,
};

/// Keeps `request` until the response ends.
pub(crate) fn keep(response: Response, request: impl Send + 'static) -> Response {
    response.map(|mut body| {
        // The request is dropped with the closure.
        let frames = futures_util::stream::poll_fn(move |cx| {
            let _request = &request;
            Pin::new(&mut body).poll_frame(cx).map_ok(|frame| frame.into_data().unwrap_or_default())
        });
        Body::from_stream(frames)
    })
}
