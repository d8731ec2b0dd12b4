//! Finds what decides who may see a rule. Answers to callers with a restricted grant need this, so it must not depend on all partitions.

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use willow_core::{
    SpaceNumber,
    limiter::{GetRule, Selector},
    partition::Expectation,
};
use willow_model::{Id, KeyValues};

use super::router::all;
use crate::{Node, ProposeError};

impl Node {
    /// The key values of a rule in a partitioned space. They never change, so the home or any partition can tell them. `None` if the
    /// space has no partitions, or none of them has found the rule.
    pub async fn key_values_of_rule(&self, home: SpaceNumber, rule: Id) -> Option<KeyValues> {
        let router = &self.is_partitioned(home).then(|| self.router(home))?;
        let spaces = all(&*router.map_for_attempt().await?).into_iter().map(|partition| partition.space);
        let ask = |space| async move {
            (space, router.read((space, Expectation::Any), GetRule { rule: Selector::Id(rule) }).await)
        };
        let mut asking: FuturesUnordered<_> = [home].into_iter().chain(spaces).map(ask).collect();
        while let Some(answer) = asking.next().await {
            match answer {
                (_, Ok(view)) => return Some(view.key_values),
                (space, Err(ProposeError::Refused(_))) if space == home => return None,
                _ => {}
            }
        }
        None
    }
}
