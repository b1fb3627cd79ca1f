//! The parameters of a connection string that concern TLS.

use std::path::PathBuf;

use super::{Mode, OwnFiles, Roots, TlsRules};
use crate::conninfo::Parameters;

/// The parameters as they were given.
#[derive(Default)]
struct Given {
    mode: Option<Mode>,
    roots: Option<Roots>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
}

impl TlsRules {
    /// The rules that the parameters give, or what is wrong with them.
    pub(crate) fn new(parameters: &Parameters) -> Result<Self, String> {
        let mut given = Given::default();
        for (name, value) in parameters {
            given.take(name, value)?;
        }
        given.rules()
    }
}

impl Given {
    /// Takes a parameter, if it is one on TLS.
    fn take(&mut self, name: &str, value: &str) -> Result<(), String> {
        match name {
            "sslmode" => {
                let known = Mode::ALL.into_iter().find(|mode| mode.word() == value);
                let words = || Mode::ALL.map(Mode::word).join(", ");
                self.mode = Some(known.ok_or_else(|| format!("sslmode must be one of {}, not {value}", words()))?);
            }
            "sslrootcert" if value == "system" => self.roots = Some(Roots::System),
            "sslrootcert" => self.roots = path(name, value)?.map(Roots::File),
            "sslcert" => self.certificate = path(name, value)?,
            "sslkey" => self.key = path(name, value)?,
            _ => {}
        }
        Ok(())
    }

    fn rules(self) -> Result<TlsRules, String> {
        let Self { mode, roots, certificate, key } = self;
        let own = match (certificate, key) {
            (Some(certificate), Some(key)) => Some(OwnFiles { certificate, key }),
            (None, None) => None,
            _ => return Err("sslcert and sslkey must be set together".to_owned()),
        };
        let is_system = roots == Some(Roots::System);
        let mode = mode.unwrap_or(if is_system { Mode::VerifyFull } else { Mode::Prefer });
        if is_system && mode != Mode::VerifyFull {
            // Anybody gets a certificate from a public authority, for a name of their own.
            return Err(
                "sslrootcert=system needs sslmode=verify-full: public CAs issue certificates to anyone".to_owned()
            );
        }
        if roots.is_none() && mode >= Mode::VerifyCa {
            return Err(format!(
                "sslmode={} needs a trusted CA: add sslrootcert=PATH, or sslrootcert=system",
                mode.word()
            ));
        }
        Ok(TlsRules { mode, roots, own })
    }
}

/// A path that means the same in every folder; nothing if it is empty.
fn path(name: &str, value: &str) -> Result<Option<PathBuf>, String> {
    let path = PathBuf::from(value);
    match value {
        "" => Ok(None),
        _ if path.is_absolute() => Ok(Some(path)),
        _ => Err(format!("{name} is {value}: use an absolute path, because backups run in other working directories")),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Mode, Proof, Way};
    use super::*;
    use crate::route::Address;

    fn parsed(query: &str) -> Result<TlsRules, String> {
        TlsRules::new(&crate::conninfo::parse(&format!("postgres://db/cmdb{query}")).unwrap())
    }

    fn rules(query: &str) -> TlsRules {
        parsed(query).unwrap()
    }

    #[test]
    fn modes_mean_what_the_servers_own_clients_mean_by_them() {
        let server = Address::Tcp { host: "db".into(), ip: None, port: 5432 };
        let roots = Roots::File("/ca.pem".into());
        for (query, ways, proof) in [
            ("", &[Way::TlsIfOffered, Way::Clear][..], Proof::Nothing),
            ("?sslmode=disable&sslrootcert=/ca.pem", &[Way::Clear], Proof::Nothing),
            ("?sslmode=allow", &[Way::Clear, Way::Tls], Proof::Nothing),
            ("?sslrootcert=/ca.pem", &[Way::TlsIfOffered, Way::Clear], Proof::Nothing),
            ("?sslmode=require", &[Way::Tls], Proof::Nothing),
            ("?sslmode=require&sslrootcert=%2Fca.pem", &[Way::Tls], Proof::Authority(&roots)),
            ("?sslmode=verify-ca&sslrootcert=/ca.pem", &[Way::Tls], Proof::Authority(&roots)),
            ("?sslmode=verify-full&sslrootcert=/ca.pem", &[Way::Tls], Proof::Name(&roots)),
            ("?sslrootcert=system", &[Way::Tls], Proof::Name(&Roots::System)),
        ] {
            let rules = rules(query);
            assert_eq!((rules.ways(&server), rules.proof()), (ways, proof), "{query}");
            assert_eq!(rules.ways(&Address::Unix("/run".into(), 1)), [Way::Clear], "{query}");
        }
        assert_eq!(rules("?sslmode=require&sslmode=disable").mode, Mode::Disable);
        assert_eq!(rules("?sslmod%65=require").mode, Mode::Require);
    }

    #[test]
    fn what_has_no_meaning_is_refused_with_what_to_write() {
        for (query, told) in [
            ("?sslmode=verify_full", "verify-full"),
            ("?sslmode=verify-full", "sslrootcert=PATH"),
            ("?sslmode=verify-ca&sslrootcert=", "sslrootcert=PATH"),
            ("?sslmode=require&sslrootcert=system", "sslmode=verify-full"),
            ("?sslcert=/own.pem", "sslkey"),
            ("?sslkey=own.key&sslcert=/own.pem", "absolute path"),
        ] {
            let refused = parsed(query).unwrap_err();
            assert!(refused.contains(told), "{query}: {refused}");
        }
    }

    #[test]
    fn the_servers_own_tools_are_told_to_do_the_same() {
        let told = |query: &str, is_encrypted| {
            let told = rules(query).tool_environment(is_encrypted).unwrap();
            told.into_iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(told("?sslmode=prefer", false), "PGSSLMODE=disable");
        let nowhere = "PGSSLCERT=/dev/null/none PGSSLKEY=/dev/null/none PGSSLCRL=/dev/null/none";
        assert_eq!(told("", true), format!("PGSSLMODE=require PGSSLROOTCERT=/dev/null/none {nowhere}"));
        assert_eq!(
            told("?sslmode=require&sslrootcert=/ca.pem", true),
            format!("PGSSLMODE=verify-ca PGSSLROOTCERT=/ca.pem {nowhere}")
        );
        assert_eq!(
            told("?sslmode=verify-full&sslrootcert=/ca.pem&sslcert=/own.pem&sslkey=/own.key", true),
            "PGSSLMODE=verify-full PGSSLROOTCERT=/ca.pem PGSSLCERT=/own.pem PGSSLKEY=/own.key PGSSLCRL=/dev/null/none"
        );
    }
}
