//! Reads a secret. It never comes from an argument, because every user of the machine can see the arguments of a process.

use std::io::{IsTerminal as _, Read as _};

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};

use crate::output::failure::Failure;

/// More than any token has, also signed ones.
const LONGEST: u64 = 64 * 1024;
const CTRL_C: u8 = 3;
const CTRL_D: u8 = 4;
const BACKSPACE: [u8; 2] = [8, 127];
const SIGINT: i32 = 2;

/// Reads one word from standard input. If this is a terminal, asks for it, and does not show what is typed.
pub(crate) fn read(prompt: &str) -> Result<String, Failure> {
    let text = if std::io::stdin().is_terminal() {
        typed(prompt)?
    } else {
        willow_input::text::read_from(std::io::stdin().take(LONGEST)).map_err(anyhow::Error::from)?
    };
    match text.trim() {
        "" => Err(Failure::usage("standard input has no token")),
        text => Ok(text.to_owned()),
    }
}

/// Reads a line key by key. The terminal does not handle Ctrl-C in the meantime, because it would end the program and stay
/// silent afterwards.
fn typed(prompt: &str) -> Result<String, Failure> {
    // Before the prompt, because the user may type at once.
    let _silence = Silence::begin().map_err(anyhow::Error::from)?;
    eprint!("{prompt}: ");
    let mut line = Vec::new();
    for key in std::io::stdin().lock().bytes().take(LONGEST as usize) {
        match key.map_err(anyhow::Error::from)? {
            b'\n' | b'\r' | CTRL_D => break,
            CTRL_C => return Err(Failure::Interrupted(SIGINT)),
            key if BACKSPACE.contains(&key) => drop(line.pop()),
            key => line.push(key),
        }
    }
    eprintln!();
    String::from_utf8(line).map_err(|_| Failure::usage("this is not a token"))
}

/// The terminal shows nothing and handles no keys, until this is dropped.
struct Silence(Termios);

impl Silence {
    fn begin() -> std::io::Result<Self> {
        let before = tcgetattr(std::io::stdin())?;
        let mut silent = before.clone();
        silent.local_modes.remove(LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG);
        silent.special_codes[SpecialCodeIndex::VMIN] = 1;
        silent.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(std::io::stdin(), OptionalActions::Now, &silent)?;
        Ok(Self(before))
    }
}

impl Drop for Silence {
    fn drop(&mut self) {
        // If this fails, the terminal is gone.
        let _restored = tcsetattr(std::io::stdin(), OptionalActions::Now, &self.0);
    }
}
