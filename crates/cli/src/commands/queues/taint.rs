//! The options of `willow queue taint`.

use willow_api::{channel::TaintChannelsRequest, queue::QueueActionRequest};

use super::channel::taint;
use crate::output::failure::Failure;

#[derive(clap::Args)]
pub(crate) struct TaintChange {
    /// Add a taint, as KEY or KEY=VALUE, and keep the others; can be repeated
    #[arg(long, value_name = "TAINT", conflicts_with_all = ["with", "none"])]
    add: Vec<String>,
    /// Remove the taint with this key, and keep the others; can be repeated
    #[arg(long, value_name = "KEY", conflicts_with_all = ["with", "none"])]
    remove: Vec<String>,
    /// Replace all taints of this query, as KEY or KEY=VALUE; can be repeated
    #[arg(long, value_name = "TAINT", required_unless_present_any = ["none", "add", "remove"])]
    with: Vec<String>,
    /// Remove all taints of this query
    #[arg(long, conflicts_with = "with")]
    none: bool,
}

impl TaintChange {
    pub(super) fn request(
        self,
        QueueActionRequest { query, request_id, .. }: QueueActionRequest,
    ) -> Result<TaintChannelsRequest, Failure> {
        let taints = self.with.iter().chain(&self.add).map(|text| taint(text)).collect::<Result<_, _>>()?;
        Ok(TaintChannelsRequest { query, taints, request_id, keep_others: !self.add.is_empty(), remove: self.remove })
    }
}
