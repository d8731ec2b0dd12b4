//! Finds the credentials, the region and the endpoint as the AWS CLI does: in variables, and else in its files.

use std::{collections::BTreeMap, io::ErrorKind};

use crate::Error;

/// Variables by name. Some are secrets.
pub(crate) type Variables = BTreeMap<String, String>;

/// The settings of a profile that are used, each with the variable that overrides it.
const CREDENTIALS: [(&str, &str); 5] = [
    ("aws_access_key_id", "AWS_ACCESS_KEY_ID"),
    ("aws_secret_access_key", "AWS_SECRET_ACCESS_KEY"),
    ("aws_session_token", "AWS_SESSION_TOKEN"),
    ("web_identity_token_file", "AWS_WEB_IDENTITY_TOKEN_FILE"),
    ("role_arn", "AWS_ROLE_ARN"),
];
const OTHERS: [(&str, &str); 3] =
    [("region", "AWS_REGION"), ("endpoint_url", "AWS_ENDPOINT_URL"), ("ca_bundle", "AWS_CA_BUNDLE")];

/// The variables of this process that concern S3. An empty one counts as not set.
pub(crate) fn environment() -> Variables {
    let all =
        std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    all.filter(|(name, _)| name.starts_with("AWS_") || name == "HOME")
        .map(|(name, value)| (name, value.trim().to_owned()))
        .filter(|(_, value)| !value.is_empty())
        .collect()
}

/// Adds the settings of the profile, and checks that there are credentials.
pub(super) fn resolve(mut variables: Variables) -> Result<Variables, Error> {
    if let Some(region) = variables.remove("AWS_DEFAULT_REGION") {
        variables.entry("AWS_REGION".to_owned()).or_insert(region);
    }
    let profile = profile(&variables)?;
    // Credentials never come from both sources.
    let has_credentials = CREDENTIALS.iter().any(|(_, variable)| variables.contains_key(*variable));
    for (key, variable) in OTHERS.iter().chain(CREDENTIALS.iter().filter(|_| !has_credentials)) {
        if let Some(value) = profile.get(*key) {
            variables.entry((*variable).to_owned()).or_insert_with(|| value.clone());
        }
    }
    let has = |names: &[&str]| names.iter().all(|name| variables.contains_key(*name));
    if has(&["AWS_ACCESS_KEY_ID"]) != has(&["AWS_SECRET_ACCESS_KEY"]) {
        return Err(Error::Settings("S3 needs both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned()));
    }
    // Outside EC2, asking for the instance's role would turn missing credentials into a slow and obscure timeout.
    let uses_instance = variables.get("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("false"));
    let has_source = has(&["AWS_ACCESS_KEY_ID"])
        || has(&["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"])
        || has(&["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"])
        || has(&["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"]);
    if !has_source && !uses_instance {
        return Err(Error::Settings(
            "there are no credentials for S3; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or put them into \
             ~/.aws/credentials. To use the role of an EC2 instance, set AWS_EC2_METADATA_DISABLED=false"
                .to_owned(),
        ));
    }
    Ok(variables)
}

/// The settings of the chosen profile, out of both files.
fn profile(variables: &Variables) -> Result<Variables, Error> {
    let chosen = variables.get("AWS_PROFILE");
    let name = chosen.map_or("default", String::as_str);
    let mut settings = Variables::new();
    for (variable, file) in [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")] {
        let named = variables.get(variable);
        let usual = variables.get("HOME").map(|home| format!("{home}/.aws/{file}"));
        let Some(path) = named.or(usual.as_ref()) else { continue };
        match std::fs::read_to_string(path) {
            Ok(text) => settings.extend(section(&text, name)),
            // A service often cannot enter its home directory.
            Err(error)
                if named.is_none() && matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {}
            Err(error) => return Err(Error::Settings(format!("cannot read {path}: {error}; check {variable}"))),
        }
    }
    if chosen.is_some() && settings.is_empty() {
        return Err(Error::Settings(format!("the AWS files have no profile {name}; check AWS_PROFILE")));
    }
    Ok(settings)
}

/// The settings under `[name]` or `[profile name]`. Indented lines belong to a nested setting, and are skipped.
fn section(text: &str, name: &str) -> Variables {
    let (mut settings, mut is_inside, mut is_nested) = (Variables::new(), false, false);
    for line in text.lines().filter(|line| !line.trim_start().starts_with(['#', ';'])) {
        if let Some((title, _)) = line.trim().strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            (is_inside, is_nested) = (title.strip_prefix("profile ").unwrap_or(title).trim() == name, false);
        } else if is_inside
            && !(is_nested && line.starts_with([' ', '\t']))
            && let Some((key, value)) = line.split_once('=')
        {
            is_nested = value.trim().is_empty();
            settings.extend((!is_nested).then(|| (key.trim().to_ascii_lowercase(), value.trim().to_owned())));
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(variables: &[(&str, &str)]) -> Result<String, String> {
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let found = resolve(variables).map_err(|error| error.to_string())?;
        let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_REGION"];
        Ok(names.map(|name| found.get(name).map_or("-", String::as_str)).join(" "))
    }

    #[test]
    fn variables_go_before_the_profile() {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        let config = "[default]\nregion = one\n[profile eu]\nregion=two\ns3 =\n  region = nested\n";
        let credentials = "[default]\naws_access_key_id = a\naws_secret_access_key = b=\naws_session_token = c\n\
                           [eu]\n# aws_session_token = old\naws_access_key_id=d\naws_secret_access_key=e\n";
        std::fs::write(home.path().join(".aws/config"), config).unwrap();
        std::fs::write(home.path().join(".aws/credentials"), credentials).unwrap();
        let home = ("HOME", home.path().to_str().unwrap());

        assert_eq!(resolved(&[home]).unwrap(), "a b= c one");
        assert_eq!(resolved(&[home, ("AWS_PROFILE", "eu")]).unwrap(), "d e - two");
        let keys = [home, ("AWS_ACCESS_KEY_ID", "x"), ("AWS_SECRET_ACCESS_KEY", "y"), ("AWS_DEFAULT_REGION", "z")];
        assert_eq!(resolved(&keys).unwrap(), "x y - z");
        assert!(resolved(&keys[..2]).unwrap_err().contains("needs both"));
        assert!(resolved(&[home, ("AWS_PROFILE", "us")]).unwrap_err().contains("no profile us"));
    }

    #[test]
    fn missing_credentials_are_an_error() {
        assert!(resolved(&[]).unwrap_err().starts_with("there are no credentials"));
        assert!(resolved(&[("AWS_ROLE_ARN", "r")]).unwrap_err().starts_with("there are no credentials"));
        assert!(resolved(&[("AWS_ROLE_ARN", "r"), ("AWS_WEB_IDENTITY_TOKEN_FILE", "f")]).is_ok());
    }
}
