//! curl as the browser of a user, on the pages of Keycloak.

use anyhow::Context as _;
use xshell::Shell;

use super::server::{PASSWORD, curl};

/// Opens the login page, and logs in. Returns the address at which the browser ends. `cookies` is a file.
pub(super) fn log_in(sh: &Shell, cookies: &str, url: &str, user: &str) -> anyhow::Result<String> {
    let open = |url: &str, form: &[&str]| -> anyhow::Result<(String, String)> {
        let browser = curl(sh).args(["--location", "--cookie", cookies, "--cookie-jar", cookies]);
        let answer = browser.args(["--write-out", "\n%{url_effective}"]).args(form).arg(url).read()?;
        let (page, address) = answer.rsplit_once('\n').context("curl prints the address")?;
        Ok((page.to_owned(), address.to_owned()))
    };
    let (mut page, address) = open(url, &[])?;
    // The button "Restart login", if the page is tied to the user who is logged in.
    if page.contains("id=\"reset-login\"") {
        let origin: Vec<_> = url.split('/').take(3).collect();
        let restart = link(&page, "/login-actions/restart").context("the page cannot restart the login")?;
        page = open(&format!("{}{}", origin.join("/"), restart.trim_start_matches(&origin.join("/"))), &[])?.0;
    }
    // There is no form if Keycloak has rejected the request.
    let Some(form) = link(&page, "/login-actions/authenticate") else { return Ok(address) };
    Ok(open(&form, &["--data", &format!("username={user}&password={PASSWORD}")])?.1)
}

/// The last quoted URL in a page that has this part. Scripts in the head have others.
fn link(page: &str, part: &str) -> Option<String> {
    page.rsplit(['"', '\'']).find(|text| text.contains(part)).map(|url| url.replace("&amp;", "&"))
}
