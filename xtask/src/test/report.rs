//! The results of lanes.

use clap::ValueEnum as _;

use super::lanes::Lane;
use crate::skip;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    /// A tool is missing, so the lane ran only in part or not at all.
    Skipped,
    Failed,
}

impl Verdict {
    pub(super) fn of(exit_code: Option<i32>) -> Self {
        match exit_code {
            Some(0) => Self::Passed,
            Some(code) if code == i32::from(skip::EXIT_CODE) => Self::Skipped,
            _ => Self::Failed,
        }
    }

    pub(super) fn is_acceptable(self, is_ci: bool) -> bool {
        self == Self::Passed || self == Self::Skipped && !is_ci
    }
}

pub(super) struct Report {
    pub(super) lane: Lane,
    pub(super) seconds: u64,
    pub(super) verdict: Verdict,
    /// What did not run, and why.
    pub(super) left_out: Vec<String>,
}

/// A line for each lane and for each part that it left out, and then whether that was everything.
pub(super) fn summary(reports: &[Report]) -> String {
    let mut lines = Vec::new();
    for Report { lane, seconds, verdict, left_out } in reports {
        let verdict = match verdict {
            Verdict::Passed if left_out.is_empty() => "passed",
            Verdict::Passed => "passed IN PART",
            Verdict::Skipped => "SKIPPED",
            Verdict::Failed => "FAILED",
        };
        lines.push(format!("{:<11} {seconds:>5} s  {verdict}", lane.name()));
        lines.extend(left_out.iter().map(|part| format!("  left out: {part}")));
    }
    let all = Lane::value_variants().len();
    let passed =
        reports.iter().filter(|report| report.verdict == Verdict::Passed && report.left_out.is_empty()).count();
    lines.push(match reports.len() {
        _ if passed == all => format!("All {all} lanes have passed."),
        ran if ran == all => format!("{passed} of {all} lanes have passed in full."),
        ran => format!("This was {ran} of {all} lanes. `./run test --all` runs everything."),
    });
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skipped_lane_fails_only_in_ci() {
        let skipped = Verdict::of(Some(skip::EXIT_CODE.into()));
        assert_eq!((skipped.is_acceptable(false), skipped.is_acceptable(true)), (true, false));
        assert!([Some(1), None].into_iter().all(|code| !Verdict::of(code).is_acceptable(false)));
    }

    #[test]
    fn all_lanes_have_passed_only_if_nothing_is_left_out() {
        let passed = |lane: &Lane| Report { lane: *lane, seconds: 1, verdict: Verdict::Passed, left_out: Vec::new() };
        let mut reports: Vec<Report> = Lane::value_variants().iter().map(passed).collect();
        assert!(summary(&reports).contains("\nAll "));
        assert!(summary(&reports[1..]).ends_with("`./run test --all` runs everything."));
        reports[0].left_out.push("e2e".into());
        let text = summary(&reports);
        assert!(text.contains("passed IN PART\n  left out: e2e\n") && !text.contains("\nAll "), "{text}");
    }
}
