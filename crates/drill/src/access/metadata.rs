//! Reads an entity's id and signing certificates from SAML 2.0 metadata. Pure.

use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, XmlVersion};
use strongroom_core::time::WallTime;

use super::certificates::Certificate;

/// An identity provider, or else a service provider.
pub(super) struct Provider {
    pub(super) entity_id: String,
    pub(super) certificates: Vec<Certificate>,
    /// The earliest `validUntil` of its descriptor and the enclosing elements.
    pub(super) valid_until: Option<WallTime>,
}

/// What an element inherits from those that enclose it.
#[derive(Clone, Default)]
struct Scope {
    entity_id: String,
    valid_until: Option<WallTime>,
    is_role: bool,
    is_signing_key: bool,
    is_certificate: bool,
}

/// An `IDPSSODescriptor` or `SPSSODescriptor`.
struct Role {
    scope: Scope,
    is_idp: bool,
    certificates: Vec<String>,
}

/// Parses metadata, and selects an entity. The error says what is wrong with the document.
pub(super) fn parse(xml: &str, entity_id: Option<&str>) -> Result<Provider, String> {
    let mut roles = roles(xml).map_err(|cause| format!("it is not SAML metadata: {cause}"))?;
    let mut ids: Vec<&str> = roles.iter().map(|role| role.scope.entity_id.as_str()).collect();
    ids.dedup();
    let more = if ids.len() > 3 { ", and more" } else { "" };
    let known = format!("{}{more}", ids.into_iter().take(3).collect::<Vec<_>>().join(", "));
    roles.retain(|role| entity_id.is_none_or(|id| id == role.scope.entity_id));
    let is_idp = roles.iter().any(|role| role.is_idp);
    roles.retain(|role| role.is_idp == is_idp);
    let first = roles.first().ok_or_else(|| format!("it describes {known}, not {}", entity_id.unwrap_or_default()))?;
    let Scope { entity_id, valid_until, .. } = first.scope.clone();
    if roles.iter().any(|role| role.scope.entity_id != entity_id) {
        return Err(format!("it describes several entities ({known}); choose one with `entity_id`"));
    }
    let certificates = roles.iter().flat_map(|role| &role.certificates).map(|text| Certificate::from_base64(text));
    let certificates: Vec<Certificate> = certificates
        .collect::<Option<_>>()
        .ok_or_else(|| format!("a signing certificate of {entity_id} is corrupt"))?;
    if is_idp && certificates.is_empty() {
        return Err(format!("it has no signing certificate for {entity_id}"));
    }
    Ok(Provider { entity_id, certificates, valid_until })
}

fn roles(xml: &str) -> Result<Vec<Role>, String> {
    let (mut reader, mut scopes, mut roles) = (Reader::from_str(xml), Vec::<Scope>::new(), Vec::<Role>::new());
    reader.config_mut().expand_empty_elements = true;
    loop {
        let text = match reader.read_event().map_err(|error| error.to_string())? {
            Event::Start(element) => {
                let outer = scopes.last().cloned().unwrap_or_default();
                scopes.push(enter(outer, &element, &mut roles)?);
                continue;
            }
            Event::End(_) => {
                scopes.pop();
                continue;
            }
            Event::Text(text) => text.to_string(),
            Event::CData(text) => text.to_string(),
            Event::GeneralRef(name) => name.resolve_char_ref().ok().flatten().map_or_default(String::from),
            Event::Eof if !scopes.is_empty() => return Err("the document is truncated".to_owned()),
            Event::Eof if roles.is_empty() => return Err("it describes no identity or service provider".to_owned()),
            Event::Eof => return Ok(roles),
            _ => continue,
        };
        if scopes.last().is_some_and(|scope| scope.is_certificate)
            && let Some(certificate) = roles.last_mut().and_then(|role| role.certificates.last_mut())
        {
            certificate.push_str(&text);
        }
    }
}

/// Records a role or a certificate that starts with this element, and returns the element's scope.
fn enter(mut scope: Scope, element: &BytesStart<'_>, roles: &mut Vec<Role>) -> Result<Scope, String> {
    let attribute = |name: &str| {
        let found = element.try_get_attribute(name).ok()??;
        Some(found.normalized_value(XmlVersion::Implicit1_0).ok()?.trim().to_owned())
    };
    if let Some(text) = attribute("validUntil") {
        // SAML times are in UTC, with or without the suffix.
        let time = text.parse::<jiff::Timestamp>().or_else(|_| format!("{text}Z").parse());
        let is_unlimited = text.starts_with("9999-");
        let time = if is_unlimited { Ok(jiff::Timestamp::MAX) } else { time };
        let time = WallTime(time.map_err(|_| format!("validUntil={text:?} is not a time"))?.as_microsecond());
        scope.valid_until = Some(scope.valid_until.map_or(time, |outer| outer.min(time)));
    }
    match element.local_name().into_inner() {
        "html" | "HTML" => return Err("it is an HTML page".to_owned()),
        "EntityDescriptor" => scope.entity_id = attribute("entityID").unwrap_or_default(),
        name @ ("IDPSSODescriptor" | "SPSSODescriptor") if !scope.entity_id.is_empty() => {
            scope.is_role = true;
            roles.push(Role { scope: scope.clone(), is_idp: name.starts_with("IDP"), certificates: Vec::new() });
        }
        "KeyDescriptor" => scope.is_signing_key = scope.is_role && attribute("use").is_none_or(|it| it == "signing"),
        "X509Certificate" if scope.is_signing_key => {
            scope.is_certificate = true;
            if let Some(role) = roles.last_mut() {
                role.certificates.push(String::new());
            }
        }
        _ => {}
    }
    Ok(scope)
}
