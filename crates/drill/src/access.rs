//! Checks that people could log in after the restore: an LDAP bind, and SAML settings against a provider's metadata.

mod certificates;
mod download;
mod metadata;
mod saml;

use std::path::{Path, PathBuf};

use crate::access_spec::{LdapBindCheck, SamlCheck, invalid};
use strongroom_backup::snapshot::profile::access::{decode_text, without_comments};
use strongroom_connector_files::FilesLocation;
use strongroom_connector_ldap::BindTarget;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::secret::first_line_of_file;
use strongroom_operations::read::reader::SelectedSnapshot;

use crate::playbook::{applies, timeout};
use crate::sandbox::Sandbox;
use crate::{Check, CheckKind, Playbook, Verdict};

/// Refuses, before the restore, a check that does not fit its source or lacks a file on this host.
pub(super) fn require_usable(playbook: &Playbook, selected: &SelectedSnapshot) -> Result<(), Failure> {
    let (source, engine) = (&selected.source, selected.snapshot.body.engine.as_str());
    let require = |is_met: bool, name: &str, key: &str, next: &str| {
        is_met
            .then_some(())
            .ok_or_else(|| invalid(name, &format!("has {key}, but {source} is a {engine} source"), next))
    };
    let directory = "Drill a recovery set, and set `source` to the member with the configuration files.";
    for check in playbook.ldap_bind.iter().filter(|it| applies(it.source.as_deref(), source)) {
        require(check.files.is_empty() || engine == "files", &check.name, "`files`", directory)?;
        require(check.url.is_some() || engine == "ldap", &check.name, "no `url`", "Add url = \"ldaps://HOST\".")?;
        let password = first_line_of_file(&check.password_file)
            .map_err(|failure| invalid(&check.name, &failure.chain().join(": "), failure.next()))?;
        if password.is_empty() {
            return Err(invalid(&check.name, "has an empty password", "Put it in the first line of `password_file`."));
        }
    }
    for check in playbook.saml.iter().filter(|it| applies(it.source.as_deref(), source)) {
        require(check.files.is_empty() || engine == "files", &check.name, "`files`", directory)?;
        require(check.sql.is_none() || engine != "files", &check.name, "`sql`", "Use `files` instead.")?;
        let metadata = check.url().is_none().then(|| Path::new(&check.metadata));
        for path in metadata.into_iter().chain(check.ca_file.as_deref()) {
            let next = "Check the path. A relative one starts at the playbook's directory.";
            std::fs::File::open(path)
                .map_err(|error| invalid(&check.name, &format!("can't read {}: {error}", path.display()), next))?;
        }
    }
    Ok(())
}

/// Runs the checks of one restored source.
pub(super) fn run(client: &Client, playbook: &Playbook, source: &str, sandbox: &Sandbox<'_>) -> Vec<Check> {
    let binds = playbook.ldap_bind.iter().filter(|it| applies(it.source.as_deref(), source));
    let binds = binds.map(|check| (CheckKind::Ldap, &check.name, bind(check, sandbox)));
    let saml = playbook.saml.iter().filter(|it| applies(it.source.as_deref(), source));
    let saml = saml.map(|check| (CheckKind::Saml, &check.name, compare_saml(client, check, sandbox)));
    let failed = |kind, failure: Failure| Check {
        next: Some(failure.next().to_owned()),
        ..Check::of(kind, false, failure.chain().join(": "))
    };
    binds.chain(saml).map(|(kind, name, result)| result.unwrap_or_else(|it| failed(kind, it)).named(name)).collect()
}

fn bind(check: &LdapBindCheck, sandbox: &Sandbox<'_>) -> Result<Check, Failure> {
    let (dn, password) = (&check.dn, first_line_of_file(&check.password_file)?);
    let what = || format!("{dn} can't bind");
    let target = BindTarget::parse(check.url.as_deref().unwrap_or(&sandbox.url)).attempt(what)?;
    let next = if check.url.is_some() {
        "Check `dn` and `password_file` in the playbook, and that the account is neither locked nor expired."
    } else {
        "Check `dn` and `password_file` in the playbook. A snapshot has passwords only with with_hashes=true in the source's URL."
    };
    let bound = target.bind(dn, &password).attempt(what);
    bound.map_err(|failure| if failure.code() == Code::SourceLogin { failure.advise(next) } else { failure })?;
    let mut found = vec![format!("{dn} can bind at {}", target.server())];
    if !check.files.is_empty() {
        let settings = restored_settings(sandbox, &check.files)?;
        let normal = |text: &str| text.to_lowercase().replace(", ", ",");
        let spellings = [settings.replace("\\'", "'"), certificates::unescaped(&settings), settings];
        let has_dn = spellings.iter().any(|text| saml::occurrences(&normal(text), &normal(dn)).next().is_some());
        if !has_dn || spellings.iter().all(|text| saml::occurrences(text, &password).next().is_none()) {
            let what =
                format!("the restored settings lack the {} {dn}", if has_dn { "current password of" } else { "DN" });
            let next = "Update the application's LDAP settings, and take a backup.";
            return Err(Failure::new(Code::DrillFailed, what).advise(next));
        }
        found.push("the restored settings have this DN and password".to_owned());
    }
    let warnings = target.warnings();
    let verdict = if warnings.is_empty() { Verdict::Passed } else { Verdict::Warning };
    Ok(Check::new(CheckKind::Ldap, verdict, [found, warnings].concat().join("; ")))
}

fn compare_saml(client: &Client, check: &SamlCheck, sandbox: &Sandbox<'_>) -> Result<Check, Failure> {
    let limit = timeout(check.timeout.as_deref())?;
    let settings = if let Some(sql) = &check.sql {
        let value = sandbox.query(sql, limit);
        let value =
            value.and_then(|it| it.ok_or_else(|| Failure::new(Code::DrillFailed, "the query returned no value")));
        value.map_err(|failure| failure.advise("Make `sql` return the SAML settings in its first column and row."))?
    } else {
        restored_settings(sandbox, &check.files)?
    };
    let (origin, document) = match check.url() {
        Some(url) => (client.redact(&check.metadata), download::get(&url, check.ca_file.clone(), limit)),
        None => (check.metadata.clone(), std::fs::read(&check.metadata).map_err(|error| error.to_string())),
    };
    let provider = document.and_then(|xml| metadata::parse(&decode_text(&xml), check.entity_id.as_deref()));
    let provider = provider.map_err(|cause| {
        Failure::because(Code::DrillFailed, format!("can't use the metadata {origin}"), cause)
            .advise("Set `metadata` to the provider's XML document, and `ca_file` if its server has a private CA.")
    })?;
    Ok(saml::compare(&settings, &provider, check.sp_entity_id.as_deref(), client.clock.wall()))
}

/// The text of some restored files, without comments.
fn restored_settings(sandbox: &Sandbox<'_>, files: &[PathBuf]) -> Result<String, Failure> {
    let what = || "can't open the restored directory";
    let root = FilesLocation::parse(&sandbox.url).attempt(what)?.path().canonicalize().attempt(what)?;
    let read = |file: &PathBuf| {
        let unusable = |cause: String| {
            Failure::because(Code::DrillFailed, format!("can't read the restored file {}", file.display()), cause)
                .advise("In `files`, name regular files that the source captures, relative to its directory.")
        };
        let path = root.join(file).canonicalize().map_err(|error| unusable(error.to_string()))?;
        // Such a link leads to the live file, which says nothing about the backup.
        if !path.starts_with(&root) {
            return Err(unusable(format!("it is a symbolic link to {}, outside the restored copy", path.display())));
        }
        if !path.is_file() {
            return Err(unusable("it is not a regular file".to_owned()));
        }
        let bytes = std::fs::read(path).map_err(|error| unusable(error.to_string()))?;
        Ok(certificates::der_as_text(&bytes).unwrap_or_else(|| without_comments(&decode_text(&bytes))))
    };
    Ok(files.iter().map(read).collect::<Result<Vec<_>, Failure>>()?.join("\n"))
}
