//! `willow login` and `willow logout`.

mod browser;

use std::io::IsTerminal as _;

use willow_api::{ErrorCode, access::CanRequest, login::ProviderName};
use willow_client::{Client, Error, Options, Pem, Token};

use super::context::name_variables_before;
use crate::{
    connection::contexts::{self, Context, Contexts},
    output::failure::Failure,
    secret,
};

#[derive(clap::Args)]
pub(crate) struct Login {
    /// Context name [default: the current context if it has this server, otherwise the server's host name]
    #[arg(long, value_parser = contexts::name)]
    name: Option<String>,
    /// Prompt for a token, even if the server offers single sign-on
    #[arg(long, conflicts_with_all = ["provider", "no_browser", "other_account", "port", "localhost"])]
    with_token: bool,
    /// Log in with your account at this identity provider [default: the server's only provider]
    #[arg(long, value_name = "NAME")]
    provider: Option<String>,
    #[command(flatten)]
    browser: browser::Arguments,
}

/// Any permission is good enough to find out whether the server knows a token.
const ANY_PERMISSION: &str = "locks.read";

/// Gets a token, and keeps it with its server.
pub(crate) async fn login(server: String, options: Options, login: Login) -> Result<(), Failure> {
    let ca_file = match &options.ca {
        Some(Pem::File(file)) => Some(std::path::absolute(file).map_err(anyhow::Error::from)?),
        _ => None,
    };
    let options = Options { token: None, certificate: None, space: None, ..options };
    let stranger = Client::with_options(&server, options.clone())?;
    let token = match provider(&stranger, &login).await? {
        Some(provider) => browser::log_in(&stranger, provider, login.browser).await?,
        None => read_token(&server, options).await?,
    };
    let mut contexts = Contexts::load()?;
    let name = login.name.unwrap_or_else(|| contexts.name_for(&server));
    contexts.contexts.insert(name.clone(), Context { server, ca_file, token });
    contexts.in_use = Some(name.clone());
    contexts.save()?;
    eprintln!("logged in; commands now use the context {name}");
    name_variables_before(contexts.get(&name)?);
    Ok(())
}

/// Where to log in. `None` for a login with a token.
async fn provider(client: &Client, login: &Login) -> Result<Option<ProviderName>, Failure> {
    let is_wanted = login.provider.is_some() || login.browser.are_given();
    if login.with_token || !is_wanted && !std::io::stdin().is_terminal() {
        return Ok(None);
    }
    let mut providers = match client.providers().await {
        Ok(list) => list.providers,
        // An older server.
        Err(Error::Refused(problem)) if matches!(problem.status, 401 | 404) => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let names = providers.iter().map(|provider| provider.name.as_str()).collect::<Vec<_>>().join(", ");
    providers.retain(|provider| login.provider.as_ref().is_none_or(|name| *name == provider.name));
    match providers.len() {
        0 if !is_wanted => Ok(None),
        0 if names.is_empty() => Err(Failure::usage(
            "this server has no provider; log in with a token, or ask an administrator for `willow access provider put`",
        )),
        1 => Ok(providers.pop()),
        _ => Err(Failure::usage(format!("choose where to log in, with --provider and one of these: {names}"))),
    }
}

/// Reads a token, and checks it.
async fn read_token(server: &str, options: Options) -> Result<String, Failure> {
    let token = secret::read(&format!("token for {server}"))?;
    let client = Client::with_options(server, Options { token: Some(Token::Text(token.clone())), ..options })?;
    let reply = client.can(&CanRequest { permission: ANY_PERMISSION.to_owned(), ..CanRequest::default() }).await?;
    // An identity is allowed something only by a grant.
    if reply.allowed && reply.grants.is_empty() {
        eprintln!("note: access control is off there, so the token was not verified");
    }
    Ok(token)
}

/// Ends the login of a context, and forgets its token. The context stays, so that `willow login` knows the server.
pub(crate) async fn logout(server: String, options: Options, context: Option<String>) -> Result<(), Failure> {
    let contexts = Contexts::load()?;
    let name = context.or_else(|| contexts.in_use.clone()).unwrap_or_default();
    let Some(context) = contexts.contexts.get(&name).filter(|one| one.is_for(&server) && !one.token.is_empty()) else {
        eprintln!("you are not logged in at {server}; `willow context list` shows other servers");
        return Ok(());
    };
    let options = Options { token: Some(Token::Text(context.token.clone())), space: None, ..options };
    let has_ended = match Client::with_options(&server, options)?.log_out().await {
        Ok(reply) => reply.ended,
        Err(Error::Refused(problem)) if problem.code == ErrorCode::Unauthenticated => true,
        // An older server.
        Err(Error::Refused(problem)) if problem.code == ErrorCode::RouteNotFound => false,
        Err(error) => {
            eprintln!("you are still logged in; `willow context delete {name}` forgets the token without the server");
            return Err(error.into());
        }
    };
    // Another command may have changed the file in the meantime.
    let mut contexts = Contexts::load()?;
    contexts.contexts.entry(name.clone()).and_modify(|context| context.token.clear());
    contexts.save()?;
    eprintln!("logged out of {name}");
    if !has_ended {
        eprintln!(
            "note: its token is removed here, but still valid; `willow access revoke` revokes an identity's tokens"
        );
    }
    Ok(())
}
