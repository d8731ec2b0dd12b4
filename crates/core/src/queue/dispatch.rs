//! Decides which item goes to which worker: pools of ready channels, the searches in them, and channels that a limit blocks.

pub(super) mod background_search;
pub(super) mod batches;
pub(super) mod blocked_sets;
pub(super) mod channel_order;
pub(super) mod consumer_groups;
pub(super) mod consumers;
pub(super) mod crash_suspects;
pub(super) mod fair_cache;
pub(super) mod fair_keys;
pub(super) mod fair_search;
pub(super) mod further_items;
pub(super) mod heavy_items;
pub(super) mod limit_turns;
pub(super) mod match_cache;
pub(super) mod oversized_items;
pub(super) mod owners;
pub(super) mod pick_channel;
pub(super) mod picker;
pub(super) mod pool;
pub(super) mod pool_search;
pub(super) mod recount;
pub(super) mod search_job;
pub(super) mod serve;
pub(super) mod take_items;
pub(super) mod turns;
pub(super) mod waiting_claims;
