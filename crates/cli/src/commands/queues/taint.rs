//! The options of `willow queue taint` and `willow channel taint`.

use willow_api::{
    channel::{Taint, TaintChannelsRequest},
    item::TaintEffect,
    queue::QueueActionRequest,
};

use crate::output::failure::Failure;

#[derive(clap::Args)]
pub(crate) struct TaintChange {
    /// Add a taint, as KEY or KEY=VALUE, and keep the others; can be repeated
    #[arg(long, value_name = "TAINT", conflicts_with_all = ["with", "none"])]
    add: Vec<String>,
    /// Remove the taint with this key, and keep the others; can be repeated
    #[arg(long, value_name = "KEY", conflicts_with_all = ["with", "none"])]
    remove: Vec<String>,
    /// Replace all taints of this query or channel, as KEY or KEY=VALUE; can be repeated
    #[arg(long, value_name = "TAINT", required_unless_present_any = ["none", "add", "remove"])]
    with: Vec<String>,
    /// Remove all taints of this query or channel
    #[arg(long, conflicts_with = "with")]
    none: bool,
}

impl TaintChange {
    pub(super) fn request(
        self,
        QueueActionRequest { query, request_id, .. }: QueueActionRequest,
    ) -> Result<TaintChannelsRequest, Failure> {
        let (taints, keep_others, remove) = self.parts()?;
        Ok(TaintChannelsRequest { query, taints, request_id, keep_others, remove })
    }

    /// The new taints, whether they are added to the old ones, and the keys to remove.
    pub(super) fn parts(self) -> Result<(Vec<Taint>, bool, Vec<String>), Failure> {
        let taints = self.with.iter().chain(&self.add).map(|text| taint(text)).collect::<Result<_, _>>()?;
        Ok((taints, !self.add.is_empty(), self.remove))
    }
}

fn taint(text: &str) -> Result<Taint, Failure> {
    let text = text.strip_suffix(":NoSchedule").unwrap_or(text);
    if let Some(effect) = [":NoExecute", ":PreferNoSchedule"].iter().find(|effect| text.ends_with(**effect)) {
        let detail =
            format!("--with {text}: Willow has no {}; its taints keep workers from getting new items", &effect[1..]);
        return Err(Failure::usage(detail));
    }
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    Ok(Taint { key: key.to_owned(), value: value.to_owned(), effect: TaintEffect::NoSchedule })
}
