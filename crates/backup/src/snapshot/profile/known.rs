//! The built-in profiles, and the selection of a profile by name, file path, `auto` or `none`.

use std::path::Path;

use strongroom_core::profile::Profile;

use super::access::AccessRule;
use super::document::{ProfileError, parse_document, parse_profile, read_file};

/// The profile that recognises the source, if any does.
pub const AUTO: &str = "auto";
/// No profile.
pub(crate) const NONE: &str = "none";
/// Ends the choice of a source that is masked at capture. A release without masking refuses such a choice, instead of
/// storing the source unmasked.
const MASKED: &str = "+masked";

/// Whether a choice of profile masks at capture.
pub fn is_masking(choice: &str) -> bool {
    choice.ends_with(MASKED)
}

/// The same choice of profile, with or without masking at capture.
pub fn with_masking(choice: &str, is_masked: bool) -> String {
    format!("{}{}", choice.trim_end_matches(MASKED), if is_masked { MASKED } else { "" })
}

/// A profile that comes with the program, as its text.
#[derive(Clone, Copy, Debug)]
pub struct KnownProfile {
    /// Its name.
    pub name: &'static str,
    /// One of the classes that identify the product. Without it, the text need not be parsed.
    pub marker: &'static str,
    /// Its text, which an operator can change and give as a file.
    pub text: &'static str,
}

const KNOWN: [KnownProfile; 16] = [
    KnownProfile { name: "alation", marker: "datasource", text: include_str!("../../../profiles/alation.toml") },
    KnownProfile { name: "atlas", marker: "atlas_typedef", text: include_str!("../../../profiles/atlas.toml") },
    KnownProfile { name: "axon", marker: "SYSTEM_INTERFACE", text: include_str!("../../../profiles/axon.toml") },
    KnownProfile { name: "ckan", marker: "term_translation", text: include_str!("../../../profiles/ckan.toml") },
    KnownProfile { name: "cmdbuild", marker: "Map_UserRole", text: include_str!("../../../profiles/cmdbuild.toml") },
    KnownProfile {
        name: "datahub",
        marker: "metadata_aspect_v2",
        text: include_str!("../../../profiles/datahub.toml"),
    },
    KnownProfile { name: "glpi", marker: "glpi_configs", text: include_str!("../../../profiles/glpi.toml") },
    KnownProfile {
        name: "hive-metastore",
        marker: "COLUMNS_V2",
        text: include_str!("../../../profiles/hive-metastore.toml"),
    },
    KnownProfile { name: "itop", marker: "priv_module_install", text: include_str!("../../../profiles/itop.toml") },
    KnownProfile { name: "ldap", marker: "ldap_entry", text: include_str!("../../../profiles/ldap.toml") },
    KnownProfile { name: "marquez", marker: "lineage_events", text: include_str!("../../../profiles/marquez.toml") },
    KnownProfile { name: "nautobot", marker: "dcim_device", text: include_str!("../../../profiles/nautobot.toml") },
    KnownProfile { name: "netbox", marker: "dcim_device", text: include_str!("../../../profiles/netbox.toml") },
    KnownProfile {
        name: "openmetadata",
        marker: "openmetadata_settings",
        text: include_str!("../../../profiles/openmetadata.toml"),
    },
    KnownProfile { name: "servicenow", marker: "cmdb_rel_ci", text: include_str!("../../../profiles/servicenow.toml") },
    KnownProfile { name: "snipe-it", marker: "license_seats", text: include_str!("../../../profiles/snipe-it.toml") },
];

impl KnownProfile {
    /// The profile.
    pub fn parse(&self) -> Result<Profile, ProfileError> {
        parse_profile(self.text, self.name)
    }
}

/// All profiles that come with the program, by name.
pub const fn known_profiles() -> &'static [KnownProfile] {
    &KNOWN
}

/// A profile by its name.
pub fn known_profile(name: &str) -> Option<KnownProfile> {
    KNOWN.into_iter().find(|known| known.name == name)
}

/// Whether a text is meant as the path of a profile's file and not as a name.
pub fn is_profile_path(text: &str) -> bool {
    text.contains(['/', '\\'])
        || Path::new(text.trim_end_matches(MASKED)).extension().is_some_and(|extension| extension == "toml")
}

/// The text of a profile, by its name or path.
pub fn profile_text(name: &str) -> Result<String, ProfileError> {
    if is_profile_path(name) {
        return read_file(name);
    }
    let known = known_profile(name).ok_or_else(|| ProfileError::Unknown { name: name.to_owned() })?;
    Ok(known.text.to_owned())
}

/// What a text chooses.
pub fn choose_profile(text: &str) -> Result<ProfileChoice, ProfileError> {
    if let Some(plain) = text.strip_suffix(MASKED) {
        return Ok(ProfileChoice::Masked(Box::new(choose_profile(plain)?)));
    }
    Ok(match text {
        AUTO => ProfileChoice::Automatic,
        NONE => ProfileChoice::None,
        _ => ProfileChoice::Given(Box::new(parse_profile(&profile_text(text)?, text)?)),
    })
}

/// The access rules of the profile `name`, which `choice` selected. A file without the key `access` gets those of the
/// built-in profile with the same name.
pub(crate) fn access_rules(choice: &str, name: &str) -> Result<Vec<AccessRule>, ProfileError> {
    let file = Some(choice.trim_end_matches(MASKED)).filter(|choice| is_profile_path(choice));
    for origin in file.into_iter().chain(known_profile(name).map(|_| name)) {
        if let (_, Some(rules)) = parse_document(&profile_text(origin)?, origin)? {
            return Ok(rules);
        }
    }
    Ok(Vec::new())
}

/// Which profile a source gets.
#[derive(Clone, Debug, Default)]
pub enum ProfileChoice {
    /// The one that comes with the program and recognises the source; none if none does.
    #[default]
    Automatic,
    /// None: the catalog of the source is all that is known.
    None,
    /// This one.
    Given(Box<Profile>),
    /// That choice, whose profile also masks the rows.
    Masked(Box<Self>),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_of_them_can_be_read_and_bear_their_names() {
        for known in known_profiles() {
            let profile = known.parse().unwrap();
            assert_eq!(profile.name, known.name);
            assert!(
                profile.recognise.iter().any(|it| it.classes.iter().any(|class| class == known.marker)),
                "{}",
                known.name
            );
            assert!(profile.recognise.is_some() && !profile.after_restore.is_empty(), "{}", known.name);
        }
        assert!(known_profile("netbox").is_some() && known_profile("fnord").is_none());
    }

    #[test]
    fn names_and_paths_are_told_apart() {
        for (text, path) in
            [("netbox", false), ("./netbox", true), ("netbox.toml", true), ("a/b", true), ("v4.1", false)]
        {
            assert_eq!(is_profile_path(text), path, "{text}");
        }
        assert!(matches!(choose_profile("fnord"), Err(ProfileError::Unknown { .. })));
        assert!(matches!(choose_profile("./no/such.toml"), Err(ProfileError::Unreadable { .. })));
        assert!(matches!(choose_profile("netbox"), Ok(ProfileChoice::Given(_))));
    }

    #[test]
    fn a_profile_survives_the_snapshot_that_keeps_it() {
        for known in known_profiles() {
            let profile = known.parse().unwrap();
            let kept = serde_json::to_vec(&profile).unwrap();
            assert_eq!(
                serde_json::from_slice::<Profile>(&kept).unwrap(),
                Profile { after_partial_restore: Vec::new(), records: Vec::new(), ..profile }
            );
        }
    }
}
