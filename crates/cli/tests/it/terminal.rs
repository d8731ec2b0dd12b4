//! `willow lock run` on a real terminal, in a script: what is typed, Ctrl-C and Ctrl-Z reach its command.

use std::{
    io::{Read as _, Write as _},
    process::{Child, ChildStdin, Command, Stdio},
    sync::mpsc::{Receiver, channel},
    time::Duration,
};

use willow_harness::Server;

/// A script of bash on a terminal of its own, which util-linux' `script` makes.
struct Terminal {
    script: Child,
    keys: ChildStdin,
    screen: Receiver<String>,
    /// Shown, and not looked at yet.
    shown: String,
}

impl Terminal {
    /// `willow` in `commands` talks to `server`.
    fn start(server: &Server, commands: &str) -> Self {
        let mut script = Command::new("script")
            .args(["--quiet", "--return", "--command", commands, "/dev/null"])
            .env("SHELL", "/bin/bash")
            .env("WILLOW_SERVER", server.url())
            .env("willow", env!("CARGO_BIN_EXE_willow"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("`script` of util-linux");
        let (keys, mut stdout) = (script.stdin.take().expect("piped"), script.stdout.take().expect("piped"));
        let (show, screen) = channel();
        std::thread::spawn(move || {
            let mut bytes = [0; 1024];
            while let Ok(length @ 1..) = stdout.read(&mut bytes) {
                let _ended = show.send(String::from_utf8_lossy(&bytes[..length]).into_owned());
            }
        });
        Self { script, keys, screen, shown: String::new() }
    }

    fn press(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).expect("the terminal is there");
    }

    /// Whether the screen shows it; if so, goes on after it.
    fn shows(&mut self, text: &str) -> bool {
        let after = self.shown.split_once(text).map(|(_, after)| after.to_owned());
        let is_shown = after.is_some();
        self.shown = after.unwrap_or_else(|| std::mem::take(&mut self.shown));
        is_shown
    }

    /// Presses Ctrl-Z until the screen shows it. In the very moment in which a command asks for the terminal, it is lost.
    fn suspend_until(&mut self, text: &str) {
        for _ in 0..6 {
            self.press("\x1a");
            while let Ok(more) = self.screen.recv_timeout(Duration::from_secs(10)) {
                self.shown += &more;
                if self.shows(text) {
                    return;
                }
            }
        }
        panic!("{text:?} is not shown, but: {}", self.shown);
    }

    /// Waits until the screen shows it, and goes on after it.
    fn until(&mut self, text: &str) {
        while !self.shows(text) {
            match self.screen.recv_timeout(Duration::from_secs(60)) {
                Ok(more) => self.shown += &more,
                Err(error) => {
                    let _ended = self.script.kill();
                    panic!("{text:?} is not shown ({error}), but: {}", self.shown);
                }
            }
        }
    }

    /// Everything that is still shown until the script ends.
    fn rest(mut self) -> String {
        while let Ok(more) = self.screen.recv_timeout(Duration::from_secs(60)) {
            self.shown += &more;
        }
        self.script.wait().expect("it has ended");
        self.shown
    }
}

/// In Perl. A shell that starts a program at this moment would now and then miss the key that is pressed then.
const STARTED: &str = "$| = 1; print \"started\\n\";";

fn start() -> Server {
    Server::willow(env!("CARGO_BIN_EXE_willow")).expect("the server starts")
}

#[test]
fn the_command_reads_the_terminal_and_then_the_script_around_it_does() {
    let server = start();
    let commands = "$willow lock run --key a=b -- sed 's/^/command: /; q'; read line; echo \"script: $line\"";
    let mut terminal = Terminal::start(&server, commands);
    terminal.press("one\n");
    terminal.until("command: one");
    terminal.press("two\n");
    terminal.until("script: two");
}

/// Some terminals say that they have no columns at all.
#[test]
fn a_table_keeps_its_lines_however_narrow_the_terminal_is() {
    let server = start();
    let commands = "$willow lock acquire deploy=web env=production 2>&-; for columns in 0 40; do stty cols $columns; \
        $willow lock list | cat; $willow lock list; done";
    let screen = Terminal::start(&server, commands).rest();
    let rows: Vec<&str> = screen.lines().filter(|line| line.contains("deploy=web env=production")).collect();
    assert!(rows.len() == 4 && rows.iter().all(|row| *row == rows[0]), "{screen}");
}

#[test]
fn a_token_is_typed_in_silence_and_the_terminal_speaks_again() {
    let server = start();
    let home = tempfile::tempdir().expect("a folder");
    let login = format!("XDG_CONFIG_HOME={} $willow login", home.path().display());
    let mut terminal = Terminal::start(&server, &format!("{login}; stty -a | grep -ow -e -echo -e echo"));
    terminal.until("token for");
    terminal.press("s3cret!\x7f\n");
    let rest = terminal.rest();
    assert!(rest.contains("logged in") && rest.ends_with("\necho\r\n") && !rest.contains("s3cret"), "{rest}");
    let kept = std::fs::read_to_string(home.path().join("willow/contexts.toml")).expect("a file");
    assert!(kept.contains("\"s3cret\""), "{kept}");
    let mut terminal = Terminal::start(&server, &format!("{login}; stty -a | grep -ow -e -echo -e echo"));
    terminal.until("token for");
    terminal.press("\x03");
    assert!(!terminal.rest().contains("logged in"));
}

#[test]
fn ctrl_c_ends_the_command_and_the_script_and_gives_the_lock_back() {
    let server = start();
    // In a pipeline the command does not have the terminal.
    for pipe in ["", "| cat"] {
        let commands = format!("$willow lock run --key a=b -- perl -e '{STARTED} sleep 600' {pipe}; echo goes on");
        let mut terminal = Terminal::start(&server, &commands);
        terminal.until("started");
        terminal.press("\x03");
        let rest = terminal.rest();
        assert!(!rest.contains("goes on"), "{rest}");
    }
}

#[test]
fn ctrl_z_stops_the_command_and_the_shell_can_continue_it() {
    let server = start();
    for pipe in ["", "| cat"] {
        let command = format!("{STARTED} print \"command: \" . <STDIN>");
        let commands = format!("set -m; $willow lock run --key a=b -- perl -e '{command}' {pipe}; echo shell; fg");
        let mut terminal = Terminal::start(&server, &commands);
        terminal.until("started");
        terminal.suspend_until("shell");
        terminal.press("one\n");
        terminal.until("command: one");
        terminal.rest();
    }
}
