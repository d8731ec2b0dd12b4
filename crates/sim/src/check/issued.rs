//! Finds out when a token can have been issued, from the order of all tokens.
//!
//! Tokens for grants, deliveries and revisions of items all come from one counter. So a larger token was issued later than a
//! smaller one: after the call for the smaller one started, and before any call with a still larger one ended.

use crate::history::{Answer, History, How, Micros, OpId, Operation};

/// A new token that an operation got.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token {
    pub(super) operation: OpId,
    pub(super) token: u64,
    pub(super) invoked_us: Micros,
    pub(super) completed_us: Micros,
}

/// All tokens of a history, ordered by size.
#[derive(Debug)]
pub(super) struct Issued {
    tokens: Vec<Token>,
    /// The latest start of a call among the tokens up to here.
    latest_call: Vec<Micros>,
    /// The earliest end of a call among the tokens from here on.
    earliest_return: Vec<Micros>,
}

impl Issued {
    pub(super) fn new(history: &History) -> Self {
        let mut tokens: Vec<Token> = history.first_calls().flat_map(tokens_of).collect();
        tokens.sort_by_key(|token| token.token);
        let mut latest = 0;
        let latest_call = tokens.iter().map(|token| {
            latest = token.invoked_us.max(latest);
            latest
        });
        let latest_call = latest_call.collect();
        let mut earliest = Micros::MAX;
        let mut earliest_return: Vec<Micros> = tokens
            .iter()
            .rev()
            .map(|token| {
                earliest = token.completed_us.min(earliest);
                earliest
            })
            .collect();
        earliest_return.reverse();
        Self { tokens, latest_call, earliest_return }
    }

    pub(super) fn tokens(&self) -> &[Token] {
        &self.tokens
    }

    /// The earliest time at which this token can have been issued.
    pub(super) fn not_before(&self, token: u64) -> Micros {
        let upto = self.tokens.partition_point(|other| other.token <= token);
        upto.checked_sub(1).map_or(0, |last| self.latest_call[last])
    }

    /// The latest time at which this token can have been issued.
    pub(super) fn not_after(&self, token: u64) -> Micros {
        let from = self.tokens.partition_point(|other| other.token < token);
        self.earliest_return.get(from).copied().unwrap_or(Micros::MAX)
    }
}

/// The new tokens that this operation got.
fn tokens_of(operation: &Operation) -> Vec<Token> {
    let (Some(answer), Some(completed_us)) = (operation.answer(), operation.completed_us) else { return vec![] };
    let tokens: Vec<u64> = match answer {
        Answer::Acquired { grants, .. } => {
            grants.iter().filter(|grant| grant.depth == 1).map(|grant| grant.token).collect()
        }
        Answer::Enqueued { revision, how: How::Created | How::Updated, .. } => vec![*revision],
        Answer::Delivered(deliveries) => deliveries.iter().map(|delivery| delivery.fence).collect(),
        _ => vec![],
    };
    let token = |token| Token { operation: operation.id, token, invoked_us: operation.invoked_us, completed_us };
    tokens.into_iter().map(token).collect()
}
