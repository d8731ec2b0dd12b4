//! The exit code of a command that has failed. `item work` writes it into the reason of the failure, and a command that waits for the item
//! ends with the same code.

use std::{fmt, ops::RangeInclusive, str::FromStr};

/// From 1 to 255.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExitCode(pub(crate) u8);

const PREFIX: &str = "exit code ";

impl fmt::Display for ExitCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", self.0)
    }
}

/// Reads the beginning of a reason.
impl FromStr for ExitCode {
    type Err = ();

    fn from_str(reason: &str) -> Result<Self, ()> {
        let code = reason.strip_prefix(PREFIX).and_then(|rest| rest.split(':').next()).ok_or(())?;
        code.parse().ok().filter(|code| *code > 0).map(Self).ok_or(())
    }
}

/// Reads some exit codes, such as `65` or `1-255`.
pub(crate) fn codes(text: &str) -> Result<RangeInclusive<u8>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let code = |text: &str| text.trim().parse().ok().filter(|code| *code > 0);
    match (code(first), code(last)) {
        (Some(first), Some(last)) if first <= last => Ok(first..=last),
        _ => Err("write exit codes from 1 to 255, such as 65 or 1-255".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_tells_the_exit_code() {
        assert_eq!(ExitCode(42).to_string().parse(), Ok(ExitCode(42)));
        assert_eq!(format!("{}: 3 tests failed", ExitCode(1)).parse(), Ok(ExitCode(1)));
        assert_eq!((codes("65"), codes("1-255")), (Ok(65..=65), Ok(1..=255)));
        assert!(codes("0").is_err() && codes("9-3").is_err() && codes("any").is_err());
        for other in ["exit code 0", "exit code 300: no", "terminated by SIGKILL", "the exit code 3", ""] {
            assert_eq!(other.parse::<ExitCode>(), Err(()), "{other}");
        }
    }
}
