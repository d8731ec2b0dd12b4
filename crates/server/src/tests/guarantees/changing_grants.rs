//! Sends some calls of the workload twice, with other grants each time. The ledger notices if the retry has any effect.

use serde_json::{Value, json};

use super::run::{Answer, Run, list, with};

/// The ends of the calls that grants narrow, or whose targets they hide.
const NARROWED: [&str; 6] = ["/dequeue", "/settle", "/ack", "/cancel", "/purge", "/redrive"];

/// What a response has taken or counted, without the durations.
fn effect(answer: &Value) -> Value {
    let taken = [&answer["items"], &answer["next"]].into_iter().flat_map(list).map(|item| &item["lease_token"]);
    json!([Vec::from_iter(taken), answer["items"].as_u64()])
}

impl Run {
    pub(super) fn is_for_team(&mut self, call: &str) -> bool {
        call.starts_with("queues/") && NARROWED.iter().any(|end| call.ends_with(end)) && self.below(4) == 0
    }

    pub(super) async fn call_while_grants_change(&mut self, call: &str, body: &Value) -> Answer {
        let (team, id) = (self.team.clone(), json!({"request_id": format!("team {}", self.next_number())}));
        let body = with(id, body.clone());
        self.change_grants().await;
        let first = self.call_as(Some(&team), call, &body).await?;
        // An attempt without any effect is executed again.
        if [json!([[], null]), json!([[], 0])].contains(&effect(&first)) && !call.ends_with("/ack") {
            return Ok(first);
        }
        self.change_grants().await;
        let retried = self.call_as(Some(&team), call, &body).await;
        assert_eq!(retried.as_ref().map(effect), Ok(effect(&first)), "the retry of {call} {body}");
        Ok(first)
    }

    async fn change_grants(&mut self) {
        let whole = json!({"allow": ["operator"], "space": self.space()});
        let grant = |condition: &str| with(whole.clone(), json!({"where": condition}));
        let grants = self.any(&[
            vec![whole.clone()],
            vec![grant("tenant exists")],
            vec![grant(r#"region = "eu""#), grant(r#"region in ["us", "ap"]"#)],
        ]);
        self.call_as(None, "PATCH access/identities/team", &json!({"grants": grants})).await.unwrap();
    }
}
