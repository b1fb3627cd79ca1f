//! Compares restored SAML settings with a provider's metadata. Pure.

use strongroom_core::time::WallTime;
use strongroom_model::text;

use super::certificates::{self, Certificate};
use super::metadata::Provider;
use crate::{Check, CheckKind, Verdict};

/// A certificate that expires within 30 days causes a warning.
const EXPIRY_WARNING_US: i64 = 30 * 86_400 * 1_000_000;

const NEXT: &str = "Bring the application's SAML settings and the provider's metadata up to date, and take a backup.";

#[derive(Default)]
struct Problems {
    failures: Vec<String>,
    warnings: Vec<String>,
}

/// The text before each place in which `value` is a whole value, and not a part of a longer one.
pub(super) fn occurrences<'a>(settings: &'a str, value: &'a str) -> impl Iterator<Item = &'a str> {
    let is_boundary = |c: Option<char>, marks: &str| c.is_none_or(|c| c.is_whitespace() || marks.contains(c));
    settings.match_indices(value).filter_map(move |(at, _)| {
        let (before, after) = (settings.get(..at)?, settings.get(at + value.len()..)?);
        let starts = is_boundary(before.chars().next_back(), "\"'=>,[") || before.ends_with(":-");
        (starts && is_boundary(after.chars().next(), "\"'<,]}")).then_some(before)
    })
}

pub(super) fn compare(settings: &str, provider: &Provider, sp_entity_id: Option<&str>, now: WallTime) -> Check {
    let settings = certificates::unescaped(settings);
    let (restored, mut problems) = (certificates::find(&settings), Problems::default());
    if let Some(time) = provider.valid_until.filter(|time| *time < now) {
        problems.failures.push(format!("the provider's metadata expired on {}", text::time(time)));
    }
    if let Some(time) = copy_valid_until(&settings).filter(|time| *time < now) {
        problems.failures.push(format!("the restored metadata expired on {}", text::time(time)));
    }
    let ids: Vec<&str> = [provider.entity_id.as_str()].into_iter().chain(sp_entity_id).collect();
    for id in &ids {
        problems.check_entity_id(&settings, id);
    }
    if certificates::has_corrupt_pem(&settings) {
        problems.failures.push("a restored PEM certificate is corrupt".to_owned());
    }
    problems.check_certificates(&restored, &provider.certificates, now);
    let check = if !problems.failures.is_empty() {
        Check::without(CheckKind::Saml, &problems.failures, "")
    } else if problems.warnings.is_empty() {
        let signing = if provider.certificates.is_empty() { "" } else { " and the provider's signing certificate" };
        let validity = restored.iter().map(|it| it.not_after).min().map(|time| {
            let count = text::plural(restored.len() as u64, "certificate is", "certificates are");
            format!("; {count} valid until at least {}", text::time(time))
        });
        let message = format!("the settings have {}{signing}{}", ids.join(", "), validity.unwrap_or_default());
        return Check::of(CheckKind::Saml, true, message);
    } else {
        Check::new(CheckKind::Saml, Verdict::Warning, problems.warnings.join("; "))
    };
    Check { next: Some(NEXT.to_owned()), ..check }
}

/// The outermost `validUntil` of a copy of the metadata among the settings.
fn copy_valid_until(settings: &str) -> Option<WallTime> {
    let time = settings.split_once("validUntil=")?.1.split(['"', '\'']).nth(1)?;
    Some(WallTime(time.parse::<jiff::Timestamp>().ok()?.as_microsecond()))
}

fn labels(certificates: &[Certificate]) -> String {
    let mut labels: Vec<String> = certificates.iter().take(3).map(|it| it.label.clone()).collect();
    labels.extend((certificates.len() > 3).then(|| format!("and {} more", certificates.len() - 3)));
    if labels.is_empty() { "no certificate".to_owned() } else { labels.join(", ") }
}

impl Problems {
    /// Many providers use the URL of their metadata as their entity id, so a setting for a URL proves nothing.
    fn check_entity_id(&mut self, settings: &str, id: &str) {
        let is_url_setting = |before: &str| {
            let key = before.rsplit(|c: char| !c.is_alphanumeric()).find(|word| !word.is_empty());
            key.is_some_and(|key| key.to_lowercase().ends_with("url") || key == "Location")
        };
        if occurrences(settings, id).all(is_url_setting) {
            self.failures.push(format!("the restored settings lack the entity id {id}"));
        }
    }

    fn check_certificates(&mut self, restored: &[Certificate], published: &[Certificate], now: WallTime) {
        let (known, unknown): (Vec<_>, Vec<_>) = published.iter().partition(|it| restored.contains(it));
        if known.is_empty() && !published.is_empty() {
            let (expected, found) = (labels(published), labels(restored));
            self.failures.push(format!("the provider signs with {expected}, but the restored settings have {found}"));
        }
        for Certificate { label, .. } in unknown.into_iter().filter(|it| it.not_after >= now) {
            self.warnings.push(format!("logins fail if the provider uses its other signing certificate {label}"));
        }
        let can_verify = known.iter().any(|it| it.is_valid_at(now));
        for certificate in restored {
            let (state, time) = if now < certificate.not_before {
                ("is not valid before", certificate.not_before)
            } else if now > certificate.not_after {
                ("expired on", certificate.not_after)
            } else if certificate.not_after.0.saturating_sub(now.0) < EXPIRY_WARNING_US {
                ("expires on", certificate.not_after)
            } else {
                continue;
            };
            // During a key rollover, a provider also publishes its previous or next certificate.
            let is_harmless = certificate.is_valid_at(now) || (can_verify && published.contains(certificate));
            let list = if is_harmless { &mut self.warnings } else { &mut self.failures };
            list.push(format!("the restored certificate {} {state} {}", certificate.label, text::time(time)));
        }
    }
}

#[cfg(test)]
mod tests {
    use strongroom_backup::snapshot::profile::access::without_comments;

    use super::*;
    use crate::access::metadata;

    const ID: &str = "https://idp.example.org/metadata";

    /// A PEM certificate that expires at the start of a year.
    fn certificate(year: i32) -> String {
        let mut parameters = rcgen::CertificateParams::default();
        parameters.not_after = rcgen::date_time_ymd(year, 1, 1);
        parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem()
    }

    fn body(pem: &str, separator: &str) -> String {
        pem.lines().filter(|line| !line.starts_with('-')).collect::<Vec<_>>().join(separator)
    }

    fn xml(keys: &[(&str, &str)]) -> String {
        let key = |(usage, pem): &(&str, &str)| {
            let text = body(pem, "&#13;\n");
            format!("<KeyDescriptor {usage}><ds:X509Certificate>\n{text}</ds:X509Certificate></KeyDescriptor>")
        };
        let keys: String = keys.iter().map(key).collect();
        format!("<EntityDescriptor entityID='{ID}'><IDPSSODescriptor>{keys}</IDPSSODescriptor></EntityDescriptor>")
    }

    fn verdict(settings: &str, xml: &str) -> Verdict {
        let now = WallTime("2030-12-15T00:00:00Z".parse::<jiff::Timestamp>().unwrap().as_microsecond());
        compare(&without_comments(settings), &metadata::parse(xml, None).unwrap(), None, now).result
    }

    #[test]
    fn settings_are_recognised_in_each_syntax() {
        let pem = certificate(2040);
        let published = xml(&[("", &pem)]);
        for settings in [
            format!("'entity_id': '{ID}',\r\n'x509cert': \"\"\"{pem}\"\"\","),
            format!("ID = '{ID}'\nCERT = ('{}')", body(&pem, "' +\n '")),
            format!("'entityId' => '{ID}', 'x509cert' => '{}',", body(&pem, "' .\n '")),
            serde_json::json!({"entityId": ID, "certificate": pem}).to_string().replace('/', "\\/"),
            format!("entityId: ${{ID:-{ID}}}\ncertificate: |\n  {}\nnext: 1", body(&pem, "\n  ")),
            format!("idp.id={}\nidp.cert={}", ID.replace(':', "\\:"), body(&pem, "\\\n ")),
            published.clone(),
        ] {
            assert_eq!(verdict(&settings, &published), Verdict::Passed, "{settings}");
        }
    }

    #[test]
    fn near_matches_fail() {
        let (pem, other) = (certificate(2040), certificate(2040));
        let published = xml(&[("use='signing'", &pem), ("use='encryption'", &other)]);
        let expired = published.replace("entityID", "validUntil='2030-01-01T00:00:00Z' entityID");
        for settings in [
            format!("id = {ID}/\n{pem}"),
            format!("# id = {ID}\n{pem}"),
            format!("metadata_url = {ID}\nid = urn:old\n{pem}"),
            format!("id = {ID}\n# cert = {}\n{other}", body(&pem, "")),
            format!("id = {ID}\n{pem}{}", &other[..200]),
            format!("id = {ID}\n{pem}{}", certificate(2030)),
            expired.clone(),
        ] {
            assert_eq!(verdict(&settings, &published), Verdict::Failed, "{settings}");
        }
        assert_eq!(verdict(&published, &expired), Verdict::Failed);
    }

    #[test]
    fn rollovers_and_near_expiries_warn() {
        let [old, soon, new] = [2030, 2031, 2040].map(certificate);
        let with =
            |restored: &str, other: &str| verdict(&format!("{ID}\n{restored}"), &xml(&[("", &new), ("", other)]));
        assert_eq!(with(&new, &old), Verdict::Passed);
        assert_eq!(with(&old, &old), Verdict::Failed);
        assert_eq!(with(&new, &soon), Verdict::Warning);
        assert_eq!(with(&format!("{new}{old}"), &old), Verdict::Warning);
        assert_eq!(with(&format!("{new}{soon}"), &new), Verdict::Warning);
    }

    #[test]
    fn unusable_metadata_is_explained() {
        let one = xml(&[("", &certificate(2040))]);
        let two = format!("<EntitiesDescriptor>{one}{}</EntitiesDescriptor>", one.replace(ID, "urn:b"));
        assert_eq!(metadata::parse(&two, Some("urn:b")).unwrap().certificates.len(), 1);
        for (document, id, cause) in [
            (two.as_str(), None, "several entities"),
            (&one, Some("urn:b"), "not urn:b"),
            (&one[..200], None, "truncated"),
            (&xml(&[]), None, "no signing certificate"),
            ("<!DOCTYPE html><html><p>Log in</html>", None, "HTML"),
            ("", None, "no identity or service provider"),
        ] {
            assert!(metadata::parse(document, id).err().unwrap().contains(cause), "{cause}");
        }
    }
}
