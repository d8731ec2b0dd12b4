//! Iterates over pages of results.

use std::{collections::VecDeque, future::Future, pin::Pin};

use willow_api::{Page, page::Query};

use crate::Error;

type Fetched<T> = Pin<Box<dyn Future<Output = Result<Page<T>, Error>> + Send>>;

/// All results of a query, page by page. A resource that exists during the whole iteration is returned exactly once.
///
/// The `limit` of the query is only the page size. For the first N results, set it to N, and stop after N results.
pub struct Pages<T> {
    fetch: Box<dyn Fn(Query) -> Fetched<T> + Send + Sync>,
    query: Option<Query>,
    ready: VecDeque<T>,
}

impl<T> std::fmt::Debug for Pages<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pages").field("query", &self.query).field("ready", &self.ready.len()).finish_non_exhaustive()
    }
}

impl<T> Pages<T> {
    pub(crate) fn new<F>(query: Query, fetch: impl Fn(Query) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Page<T>, Error>> + Send + 'static,
    {
        Self { fetch: Box::new(move |query| Box::pin(fetch(query))), query: Some(query), ready: VecDeque::new() }
    }

    /// The next result. `None` at the end.
    ///
    /// # Errors
    /// As for the query. You can call this again to continue.
    pub async fn next(&mut self) -> Result<Option<T>, Error> {
        loop {
            if let Some(item) = self.ready.pop_front() {
                return Ok(Some(item));
            }
            let Some(page) = self.next_page().await? else {
                return Ok(None);
            };
            self.ready.extend(page.items);
        }
    }

    /// The next page of the server. `None` after the last one.
    ///
    /// # Errors
    /// As for the query. You can call this again to continue.
    pub async fn next_page(&mut self) -> Result<Option<Page<T>>, Error> {
        let Some(query) = &mut self.query else {
            return Ok(None);
        };
        let page = (self.fetch)(query.clone()).await?;
        match &page.next_page_token {
            Some(token) => query.page_token = Some(token.clone()),
            None => self.query = None,
        }
        Ok(Some(page))
    }

    /// All remaining results.
    ///
    /// # Errors
    /// As for the query.
    pub async fn collect(mut self) -> Result<Vec<T>, Error> {
        let mut all = Vec::new();
        while let Some(item) = self.next().await? {
            all.push(item);
        }
        Ok(all)
    }
}
