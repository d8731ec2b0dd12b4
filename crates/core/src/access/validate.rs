//! The bounds of an identity.

use super::{
    Grant,
    identity::{Error, GRANTS, Identity, PROOFS, TEXT_BYTES, TOKENS, too_much},
    token::Proof,
};

/// Most claims in a set.
const CLAIMS: usize = 32;

/// Refuses an identity whose grants or proofs are invalid, too many or too long.
pub(super) fn check(identity: &Identity) -> Result<(), Error> {
    let Identity { grants, proofs, .. } = identity;
    if grants.len() > GRANTS || proofs.len() > 2 * PROOFS + TOKENS {
        return Err(too_much(format!("an identity can have up to {GRANTS} grants, and {PROOFS} proofs of a kind")));
    }
    grants.iter().try_for_each(Grant::check)?;
    let fits = |text: &str| (1..=TEXT_BYTES).contains(&text.len());
    let is_fine = |proof: &Proof| match proof {
        Proof::Token(_) => true,
        Proof::Certificate(name) => fits(name),
        Proof::Claims { issuer, claims } => {
            let are_fine = claims.iter().all(|(claim, value)| fits(claim) && fits(value) && &**value != "*");
            fits(issuer) && (1..=CLAIMS).contains(&claims.len()) && are_fine
        }
    };
    if proofs.iter().all(is_fine) {
        return Ok(());
    }
    let what = format!(
        "names of certificates and claims need 1 to {TEXT_BYTES} bytes; an issuer needs 1 to {CLAIMS} claims, and `*` alone is no \
         value"
    );
    Err(too_much(what))
}
