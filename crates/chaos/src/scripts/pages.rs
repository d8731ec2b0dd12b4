//! A client that pages through a queue whose items never change, and asks a random node for each page.

use rand::RngExt;
use willow_api::{item::Item, page::Page};
use willow_query::Query;
use willow_sim::{
    history::{Action, Answer, Outcome},
    scripts::Actor,
};

use crate::{caller::Caller, wire};

/// Many items have the same name, so page boundaries fall among equal values.
const QUERIES: [&str; 3] = ["limit 7", "order by name limit 7", "order by name desc limit 7"];

/// Reads all pages again and again until the time is up.
pub(super) async fn run(mut caller: Caller, shelf: String) {
    while caller.goes_on() {
        walk(&mut caller, &shelf).await;
    }
}

async fn walk(caller: &mut Caller, shelf: &str) {
    let (recorder, path) = (caller.shared.recorder.clone(), format!("/v1/queues/{shelf}/items/query"));
    let mut query: Query = caller.pick(&QUERIES).parse().expect("the queries are valid");
    let walk = caller.rng.random();
    while caller.goes_on() {
        caller.think().await;
        let action = Action::Page { shelf: shelf.to_owned(), walk, first: query.page_token.is_none() };
        let operations = recorder.invoked(caller.client, None, None, [action]);
        let page = caller.random_node().call::<_, Page<Item>>("POST", &path, Some(&query)).await;
        let (outcome, is_over) = match page.map_err(wire::failure) {
            Ok(page) => {
                query.page_token = page.next_page_token;
                let (ids, last) =
                    (page.items.iter().map(|item| item.id.to_string()).collect(), query.page_token.is_none());
                (Outcome::Ok(Answer::Page { ids, last }), last)
            }
            // The walk goes on with the same token, so that it spans faults and moves.
            Err(error) if error.is_transient() => (Outcome::NotDone(format!("{error:?}")), false),
            Err(error) => {
                recorder.odd(format!("a page of {shelf}: {error:?}"));
                (Outcome::NotDone(format!("{error:?}")), true)
            }
        };
        recorder.completed(&operations, [outcome], false, None);
        if is_over {
            return;
        }
    }
}
