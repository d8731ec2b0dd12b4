//! Reads the settings of a server. Flags override environment variables, which override the file, which overrides defaults.

use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use figment::{
    Figment,
    providers::{Env, Serialized},
};
use willow_server::Config;

use super::Arguments;

/// All environment variables of the settings start with this.
pub(super) const PREFIX: &str = "WILLOW_SERVER_";

/// Settings that are paths. `clap` reads their variables, because paths need not be UTF-8, and `figment` takes `2026` for a number.
const PATHS: [&str; 10] = [
    "data_dir",
    "restore",
    "tls_cert",
    "tls_key",
    "client_ca",
    "issuer_ca",
    "audit_log",
    "admin_token_file",
    "peer_certs",
    "log_file",
];

/// Names that are as similar as this may be misspelt. `clap` has the same limit for options.
const SIMILAR: f64 = 0.7;

/// Reads and combines them.
pub(super) fn read(arguments: &Arguments) -> anyhow::Result<Config> {
    check_variables()?;
    let mut figment = Figment::from(Serialized::defaults(Config::default()));
    if let Some(file) = &arguments.config {
        let settings = read_file(file).with_context(|| file.display().to_string())?;
        figment = figment.merge(Serialized::defaults(settings));
    }
    let is_value = |name: &str| is_setting(name) && !PATHS.contains(&&*name.to_ascii_lowercase());
    figment = figment.merge(Env::prefixed(PREFIX).filter(move |name| is_value(name.as_str())));
    // They only contain the options that were given.
    figment = figment.merge(Serialized::defaults(arguments));
    let mut config = figment.extract().map_err(|error| explain(error, arguments.config.as_deref()))?;
    set_paths(&mut config, arguments);
    Ok(config)
}

/// Sets the files and folders that options or variables name.
fn set_paths(config: &mut Config, arguments: &Arguments) {
    let Arguments { data_dir, restore, tls, access, peers, log_file, .. } = arguments;
    if let Some(data_dir) = data_dir {
        config.data_dir.clone_from(data_dir);
    }
    if let [_, more @ ..] = &**restore
        && !more.is_empty()
    {
        config.restore_also = more.to_vec();
    }
    for (setting, path) in [
        (&mut config.restore, &restore.first().cloned()),
        (&mut config.tls_cert, &tls.tls_cert),
        (&mut config.tls_key, &tls.tls_key),
        (&mut config.client_ca, &tls.client_ca),
        (&mut config.issuer_ca, &access.issuer_ca),
        (&mut config.audit_log, &access.audit_log),
        (&mut config.admin_token_file, &access.admin_token_file),
        (&mut config.peer_certs, &peers.peer_certs),
        (&mut config.log_file, log_file),
    ] {
        if path.is_some() {
            setting.clone_from(path);
        }
    }
}

fn read_file(file: &Path) -> anyhow::Result<toml::Table> {
    let settings: toml::Table = toml::from_str(&willow_input::text::read(file)?)?;
    settings.keys().try_for_each(|name| check_name(name))?;
    Ok(settings)
}

/// Refuses variables that no setting has, and those with quotes, which `docker run --env-file` does not remove.
fn check_variables() -> anyhow::Result<()> {
    for (variable, value) in std::env::vars_os() {
        let variable = variable.to_string_lossy();
        let has_prefix = variable.get(..PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(PREFIX));
        if !has_prefix || is_of_kubernetes(&variable[PREFIX.len()..]) {
            continue;
        }
        let name = variable[PREFIX.len()..].to_ascii_lowercase();
        if is_setting(&name) {
            check_name(&name).with_context(|| format!("the variable {variable}"))?;
        }
        if let Some(reason) = willow_input::mistake(value.to_string_lossy().trim()) {
            bail!("the variable {variable}: {reason}");
        }
    }
    Ok(())
}

/// Refuses a name that no setting has, and says which one may be meant.
fn check_name(name: &str) -> anyhow::Result<()> {
    let known = defaults();
    let known = known.iter().map(|(known, _)| (strsim::jaro(known, name), known));
    match known.max_by(|(one, _), (other, _)| one.total_cmp(other)) {
        Some((_, nearest)) if nearest == name => Ok(()),
        Some((similar, nearest)) if similar > SIMILAR => {
            bail!("there is no setting {name}; did you mean {nearest}?")
        }
        _ => bail!("there is no setting {name}; `willow server --help` lists all"),
    }
}

/// Says which settings have values that cannot be used, and where.
fn explain(error: figment::Error, file: Option<&Path>) -> anyhow::Error {
    let one = |error: figment::Error| {
        let (name, reason) = (error.path.join("."), error.kind);
        let source = error.metadata.map(|source| source.name).unwrap_or_default();
        match file {
            Some(file) if source.contains("toml") => format!("{}: {name}: {reason}", file.display()),
            _ if source.contains("environment") => format!("the variable {PREFIX}{}: {reason}", name.to_uppercase()),
            _ => format!("the setting {name}: {reason}"),
        }
    };
    anyhow!("{}", error.into_iter().map(one).collect::<Vec<_>>().join("\n"))
}

/// Whether a variable with our prefix is a setting of the server. Those that are not known count as settings, so that misspelt
/// ones are refused.
fn is_setting(name: &str) -> bool {
    !is_of_kubernetes(name) && !name.eq_ignore_ascii_case("config")
}

/// Kubernetes sets such variables for all pods if a Service has the name `willow-server`.
fn is_of_kubernetes(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name == "port" || name.starts_with("port_") || name.starts_with("service_")
}

/// All settings by name, with their defaults as text.
pub(super) fn defaults() -> Vec<(String, String)> {
    let json = serde_json::to_value(Config::default()).unwrap_or_default();
    let text = |value: &serde_json::Value| match value {
        serde_json::Value::Null => "none".to_owned(),
        serde_json::Value::Array(items) if items.is_empty() => "none".to_owned(),
        serde_json::Value::String(text) => text.clone(),
        value => value.to_string(),
    };
    json.as_object().into_iter().flatten().map(|(name, value)| (name.clone(), text(value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_that_kubernetes_sets_are_no_settings() {
        for name in ["SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_HTTP", "PORT", "PORT_7070_TCP", "PORT_7070_TCP_ADDR"]
        {
            assert!(!is_setting(name), "{name}");
        }
        assert!(defaults().iter().all(|(name, _)| is_setting(name)));
        assert!(is_setting("misspelt"), "and refused as such");
    }

    #[test]
    fn a_misspelt_setting_is_refused_with_the_right_one() {
        for (name, says) in [("lisen", "mean listen?"), ("data-dir", "mean data_dir?"), ("tls_certs", "mean tls_cert?")]
        {
            assert!(check_name(name).unwrap_err().to_string().contains(says), "{name}");
        }
        assert!(check_name("x").unwrap_err().to_string().contains("--help"));
        assert!(defaults().iter().all(|(name, _)| check_name(name).is_ok()));
    }

    /// So Helm refuses a misspelt setting before any pod has it.
    #[test]
    fn failure_48_the_chart_takes_exactly_the_settings_of_the_server() {
        let schema = include_str!("../../../../deploy/helm/willow/values.schema.json");
        let schema: serde_json::Value = serde_json::from_str(schema).unwrap();
        let in_chart = &schema["properties"]["settings"];
        assert_eq!(in_chart["additionalProperties"], false);
        let in_chart: Vec<&String> = in_chart["properties"].as_object().unwrap().keys().collect();
        let known = defaults();
        let mut known: Vec<&String> = known.iter().map(|(name, _)| name).collect();
        known.sort_unstable();
        assert_eq!(in_chart, known, "values.schema.json must have a line for each setting, in alphabetical order");
    }

    #[test]
    fn every_setting_is_in_the_docs_with_its_default() {
        let page = include_str!("../../../../docs/operating/server.md");
        for (name, default) in defaults() {
            let variable = format!("{PREFIX}{}", name.to_uppercase());
            assert!(super::super::settings().contains(&variable), "{variable} is not in --help");
            let row = page.lines().find(|line| line.starts_with(&format!("| `{variable}` ")));
            assert!(
                row.is_some_and(|row| row.contains(&format!("`{default}`"))),
                "docs/operating/server.md: {variable} {default}"
            );
        }
    }
}
