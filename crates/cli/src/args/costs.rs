//! Amounts by unit: `--cost tokens=1500` and `--used tokens=212`.

use willow_api::Costs;
use willow_model::limits::{COST_MAX, UNIT_BYTES};

use crate::output::failure::Failure;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Cost {
    /// Cost under rules with this unit, such as tokens=1500; can be repeated
    #[arg(long, value_name = "UNIT=AMOUNT", value_parser = amount)]
    cost: Vec<(String, u64)>,
}

impl Cost {
    pub(crate) fn amounts(&self) -> Result<Costs, Failure> {
        by_unit("--cost", &self.cost)
    }
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Used {
    /// Actual usage, such as tokens=212; rate limits are corrected by the difference to the cost; can be repeated
    #[arg(long, value_name = "UNIT=AMOUNT", value_parser = amount)]
    used: Vec<(String, u64)>,
}

impl Used {
    pub(crate) fn amounts(&self) -> Result<Costs, Failure> {
        by_unit("--used", &self.used)
    }
}

fn by_unit(option: &str, amounts: &[(String, u64)]) -> Result<Costs, Failure> {
    let mut costs = Costs::new();
    for (unit, amount) in amounts {
        if costs.insert(unit.clone(), *amount).is_some_and(|other| other != *amount) {
            return Err(Failure::usage(format!("{option} has two amounts of {unit}; give each unit once")));
        }
    }
    Ok(costs)
}

/// `tokens=1500`.
pub(crate) fn amount(text: &str) -> Result<(String, u64), String> {
    let (unit, amount) = text.split_once('=').ok_or("write a unit and an amount, such as tokens=1500")?;
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "_-./".contains(letter);
    if !(1..=UNIT_BYTES).contains(&unit.len()) || !unit.chars().all(is_allowed) {
        return Err(format!("the name of a unit has 1 to {UNIT_BYTES} ASCII letters, digits, `_`, `-`, `.` or `/`"));
    }
    let amount = amount.parse().ok().filter(|amount| *amount <= COST_MAX);
    Ok((unit.to_owned(), amount.ok_or_else(|| format!("the amount must be a whole number from 0 to {COST_MAX}"))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_amounts_of_one_unit_are_refused() {
        let costs = |texts: [&str; 2]| {
            by_unit("--cost", &texts.map(|text| amount(text).unwrap())).ok().map(|costs| costs.len())
        };
        assert_eq!(costs(["tokens=1", "gpu=2"]), Some(2));
        assert_eq!(costs(["tokens=1", "tokens=2"]), None);
    }
}
