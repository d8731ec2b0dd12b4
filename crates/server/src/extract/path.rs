//! Arguments in the path.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;
use serde::{
    Deserialize,
    de::value::{Error, StrDeserializer},
};
use willow_api::{ErrorCode, Id, Problem};
use willow_core::limiter::Selector;

use super::{Extract, RequestContext};
use crate::{convert, reply::Failure};

/// The arguments in the path: one, or a pair.
#[derive(Debug)]
pub(crate) struct Args<T>(pub(crate) T);

/// A path argument that is an id or a name.
#[derive(Clone, Debug)]
pub(crate) struct Named(pub(crate) Selector);

/// What a part of a path can be.
pub(crate) trait Argument: Sized + Send {
    /// An error says what is wrong with the text.
    fn read(text: Cow<'_, str>) -> Result<Self, String>;
}

impl Argument for String {
    fn read(text: Cow<'_, str>) -> Result<Self, String> {
        Ok(text.into_owned())
    }
}

impl Argument for Named {
    fn read(text: Cow<'_, str>) -> Result<Self, String> {
        Ok(Self(convert::selector(text.into_owned())))
    }
}

impl Argument for Id {
    fn read(text: Cow<'_, str>) -> Result<Self, String> {
        Self::deserialize(StrDeserializer::<Error>::new(&text)).map_err(|error| error.to_string())
    }
}

impl Argument for u32 {
    fn read(text: Cow<'_, str>) -> Result<Self, String> {
        text.parse().map_err(|_| format!("this id is a number from 0 to {}", Self::MAX))
    }
}

impl Argument for u64 {
    fn read(text: Cow<'_, str>) -> Result<Self, String> {
        text.parse().map_err(|_| format!("this id is a number from 0 to {}", Self::MAX))
    }
}

impl<A: Argument> Extract for Args<A> {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        next(&mut arguments(context)).map(Self)
    }
}

impl<A: Argument, B: Argument> Extract for Args<(A, B)> {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        let mut arguments = arguments(context);
        Ok(Self((next(&mut arguments)?, next(&mut arguments)?)))
    }
}

/// The name of each argument in the table, and its text in the path.
fn arguments(context: &RequestContext) -> impl Iterator<Item = (&str, &str)> {
    let names = context.caller.route.split('/');
    let parts = names.zip(context.head.uri.path().split('/'));
    parts.filter_map(|(name, text)| Some((name.strip_prefix('{')?.strip_suffix('}')?, text)))
}

fn next<'a, A: Argument>(arguments: &mut impl Iterator<Item = (&'a str, &'a str)>) -> Result<A, Failure> {
    let (name, text) = arguments.next().ok_or_else(|| Failure::unexpected(&"a path without its argument"))?;
    let text = match text.contains('%') {
        true => percent_decode_str(text).decode_utf8(),
        false => Ok(Cow::Borrowed(text)),
    };
    let text = text.map_err(|_| "a part of the path is not UTF-8; percent-encode UTF-8".to_owned());
    text.and_then(A::read).map_err(|why| Problem::new(ErrorCode::InvalidId, why).at(name).into())
}
