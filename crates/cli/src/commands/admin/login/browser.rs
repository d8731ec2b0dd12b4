//! A login in the browser, which then comes back to a port of this machine (RFC 8252, 7.3).
//!
//! ```text
//!  browser ─► provider ─┬─► http://127.0.0.1:7077/callback?code=… ──────────┬─► the server ─► token
//!                       └─► on another machine: the user pastes the address ┘
//! ```

use std::{
    io::ErrorKind,
    net::{Ipv4Addr, Ipv6Addr},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::Context as _;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    time::timeout,
};
use willow_api::login::{BeginLoginRequest, FinishLoginRequest, ProviderName};
use willow_client::{Client, Error};

use crate::output::{failure::Failure, human_ms};

/// Many providers accept only ports that they were told.
const PORT: u16 = 7077;
/// How long the user may take to log in.
const PATIENCE: Duration = Duration::from_secs(600);
/// Most bytes in the request of a browser. It sends the cookies of all programs on this machine.
const REQUEST_BYTES: u64 = 128 * 1024;

#[derive(clap::Args)]
#[group(id = "browser")]
pub(super) struct Arguments {
    /// Only print the login URL, for a browser on another machine
    #[arg(long)]
    no_browser: bool,
    /// Make the provider prompt for an account, even if you are already signed in there
    #[arg(long)]
    other_account: bool,
    /// Local port for the browser redirect; 0 picks a free port [default: 7077]
    #[arg(long)]
    port: Option<u16>,
    /// Use localhost instead of 127.0.0.1 in the redirect URI, for providers that accept only this name
    #[arg(long)]
    localhost: bool,
}

impl Arguments {
    pub(super) fn are_given(&self) -> bool {
        self.no_browser || self.other_account || self.port.is_some() || self.localhost
    }
}

/// The response of the provider: what follows the `?`. A browser waits for a page, unless the user has pasted it.
struct Answer {
    query: String,
    browser: Option<TcpStream>,
}

/// Returns the token.
pub(super) async fn log_in(client: &Client, provider: ProviderName, arguments: Arguments) -> Result<String, Failure> {
    let (listeners, redirect_uri) = callback(arguments.port, arguments.localhost).await?;
    let request = BeginLoginRequest { provider: provider.name, redirect_uri, ask_again: arguments.other_account };
    let begun = client.begin_login(&request).await?;
    // Programs that open addresses would also start files.
    if !["https://", "http://"].iter().any(|scheme| begun.url.starts_with(scheme)) {
        return Err(anyhow::anyhow!("the server names no web page for the login").into());
    }
    let is_open = !arguments.no_browser && open(&begun.url);
    let how = if is_open { "If no browser opens, go to" } else { "Open this address in a browser" };
    eprintln!("Log in with {}. {how}:\n\n{}\n", provider.label, begun.url);
    eprintln!(
        "If the browser is on another machine, it ends at a page that does not load. Paste the address of that page here."
    );
    if arguments.other_account && begun.url.contains("prompt=login") {
        eprintln!(
            "If the page asks only for the password of the same account, restart the login there, or use a private window."
        );
    }
    let (answers, mut answered) = mpsc::unbounded_channel();
    for listener in listeners {
        tokio::spawn(serve(listener, begun.state.clone(), answers.clone()));
    }
    read_pasted(begun.state, request.redirect_uri, answers);
    let Ok(Some(Answer { query, browser })) = timeout(PATIENCE, answered.recv()).await else {
        return Err(anyhow::anyhow!("the login timed out after 10 minutes; run `willow login` again").into());
    };
    let login = client.finish_login(&FinishLoginRequest { attempt: begun.attempt, answer: query }).await;
    if let Some(browser) = browser {
        let (title, text) = match &login {
            Ok(login) => ("You are logged in", format!("Willow knows you as {}. You can close this tab.", login.name)),
            Err(Error::Refused(problem)) => ("You are not logged in", format!("Willow says: {}.", problem.detail)),
            Err(error) => ("You are not logged in", error.to_string()),
        };
        show(browser, "200 OK", title, &text).await;
    }
    let login = login?;
    // The server has counted some milliseconds already.
    let lasts = human_ms(login.expires_in_ms.div_ceil(60_000) * 60_000);
    eprintln!("you are {}, with the grants of {}; the login expires in {lasts}", login.name, login.groups.join(", "));
    Ok(login.token)
}

/// Where the browser comes back: the listeners, and the redirect URI.
async fn callback(port: Option<u16>, localhost: bool) -> anyhow::Result<(Vec<TcpListener>, String)> {
    let listener = listen(port).await?;
    let port = listener.local_addr()?.port();
    let mut listeners = vec![listener];
    if localhost {
        // Browsers try IPv6 first for this name. Without IPv6, they fall back.
        match TcpListener::bind((Ipv6Addr::LOCALHOST, port)).await {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                anyhow::bail!("another program listens on [::1]:{port}; choose another port with --port")
            }
            listener => listeners.extend(listener),
        }
    }
    let host = if localhost { "localhost" } else { "127.0.0.1" };
    Ok((listeners, format!("http://{host}:{port}/callback")))
}

async fn listen(port: Option<u16>) -> anyhow::Result<TcpListener> {
    let wanted = port.unwrap_or(PORT);
    let listener = match TcpListener::bind((Ipv4Addr::LOCALHOST, wanted)).await {
        Err(error) if error.kind() == ErrorKind::AddrInUse && port.is_none() => {
            eprintln!("note: the port {PORT} is in use, so this takes another one; some providers refuse that");
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await
        }
        listener => listener,
    };
    listener.with_context(|| format!("the browser cannot be redirected to port {wanted}; choose another with --port"))
}

/// Starts a browser, if there is one.
fn open(url: &str) -> bool {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let program = match variable("BROWSER").or_else(|| crate::os::URL_OPENER.map(Into::into)) {
        Some(program) => program,
        // Without a screen, it would start a browser in this terminal.
        None if variable("DISPLAY").or_else(|| variable("WAYLAND_DISPLAY")).is_some() => "xdg-open".into(),
        None => return false,
    };
    Command::new(program).arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().is_ok()
}

/// What follows the `?` in an address, if it is the response to the login with this state.
fn query<'a>(address: &'a str, state: &str) -> Option<&'a str> {
    let (_, query) = address.trim().split('#').next()?.split_once('?')?;
    form_urlencoded::parse(query.as_bytes()).any(|(name, value)| name == "state" && value == state).then_some(query)
}

/// A thread of its own, because nothing can interrupt it. It ends with the program.
fn read_pasted(state: String, redirect_uri: String, answers: mpsc::UnboundedSender<Answer>) {
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok).filter(|line| !line.trim().is_empty()) {
            // The address at which the login starts has the state, too.
            match query(&line, &state).filter(|query| !query.contains("code_challenge=")) {
                Some(query) => return drop(answers.send(Answer { query: query.to_owned(), browser: None })),
                None => eprintln!(
                    "this address does not complete this login; paste the whole address that starts with {redirect_uri}"
                ),
            }
        }
    });
}

/// Browsers also open connections that they never use, and ask for icons. Other pages may send anything.
async fn serve(listener: TcpListener, state: String, answers: mpsc::UnboundedSender<Answer>) {
    while let Ok((mut browser, _)) = listener.accept().await {
        let (state, answers) = (state.clone(), answers.clone());
        tokio::spawn(async move {
            let Some(address) = requested(&mut browser).await else { return };
            match query(&address, &state) {
                Some(query) => drop(answers.send(Answer { query: query.to_owned(), browser: Some(browser) })),
                None => {
                    let text = "It belongs to another login. Open the address that the terminal shows.";
                    show(browser, "404 Not Found", "This address does not match", text).await;
                }
            }
        });
    }
}

/// Reads the head of a request, and returns its address.
async fn requested(browser: &mut TcpStream) -> Option<String> {
    let mut lines = BufReader::new(browser.take(REQUEST_BYTES)).lines();
    let first = lines.next_line().await.ok()??;
    while !lines.next_line().await.ok()??.is_empty() {}
    first.split(' ').nth(1).map(str::to_owned)
}

async fn show(mut browser: TcpStream, status: &str, title: &str, text: &str) {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    let page = format!(
        "<!doctype html><html lang=en><meta name=viewport content='width=device-width'><title>{title} · Willow</title><style>\
         html{{color-scheme:light dark;font:16px/1.5 system-ui,sans-serif}}h1{{font-size:1.4rem}}\
         main{{max-width:28rem;margin:20vh auto;padding:0 1rem;overflow-wrap:anywhere}}</style>\
         <main><h1>{title}</h1><p>{text}</p></main></html>"
    );
    let answer = format!(
        "HTTP/1.1 {status}\r\ncontent-type: text/html; charset=utf-8\r\ncontent-length: {}\r\ncache-control: no-store\r\n\
         content-security-policy: default-src 'none'; style-src 'unsafe-inline'\r\nconnection: close\r\n\r\n{page}",
        page.len()
    );
    // The terminal says the same.
    let _shown = browser.write_all(answer.as_bytes()).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_redirect_uri_can_name_localhost() {
        for (localhost, host) in [(false, "127.0.0.1"), (true, "localhost")] {
            let (listeners, redirect_uri) = callback(Some(0), localhost).await.unwrap();
            let port = listeners[0].local_addr().unwrap().port();
            assert_eq!(redirect_uri, format!("http://{host}:{port}/callback"));
            TcpStream::connect((host, port)).await.unwrap();
        }
    }

    #[test]
    fn only_an_address_with_the_state_is_the_response() {
        for answer in ["/callback?code=c&state=s", " http://127.0.0.1:7077/callback?code=c&state=s#_=_\r"] {
            assert_eq!(query(answer, "s"), Some("code=c&state=s"), "{answer}");
        }
        for other in
            ["/favicon.ico", "/callback?code=c", "/callback?code=c&state=s2", "/callback?no_state=s", "state=s"]
        {
            assert_eq!(query(other, "s"), None, "{other}");
        }
    }
}
