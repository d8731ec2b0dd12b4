//! Answers that are expensive to make, and that many callers want. One of them makes it, and the others wait for it.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

/// The newest answer to each of at most `MOST` questions. If there would be more, all are made anew.
#[derive(Debug)]
pub(crate) struct SharedAnswers<Q, A, const MOST: usize>(Mutex<BTreeMap<Q, Arc<tokio::sync::Mutex<Option<A>>>>>);

impl<Q, A, const MOST: usize> Default for SharedAnswers<Q, A, MOST> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Q: Ord, A, const MOST: usize> SharedAnswers<Q, A, MOST> {
    /// The place of the answer to a question. Others with the same question wait until it is dropped.
    pub(crate) async fn place(&self, question: Q) -> OwnedMutexGuard<Option<A>> {
        let place = {
            let mut answers = self.0.lock();
            if answers.len() >= MOST && !answers.contains_key(&question) {
                answers.clear();
            }
            Arc::clone(answers.entry(question).or_default())
        };
        place.lock_owned().await
    }
}
