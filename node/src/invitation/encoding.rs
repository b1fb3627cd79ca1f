//! Converts an invitation to and from the text of a host's token.

use strongroom_core::error::Code;
use strongroom_host::host_token;
use strongroom_model::failure::{Attempt as _, Failure};
use zeroize::Zeroizing;

use super::Invitation;

impl Invitation {
    /// Whether a command-line argument is meant as a token, and not as a file.
    pub(crate) fn is_token(text: &str) -> bool {
        let text = text.trim_start();
        (text.starts_with("srhost") || text.starts_with("srjoin")) && !std::path::Path::new(text).exists()
    }

    pub(super) fn to_text(&self) -> Result<String, Failure> {
        let json = Zeroizing::new(serde_json::to_vec(self).attempt(|| "can't encode the token")?);
        Ok(host_token::encode(&json))
    }

    /// Reads the token on the first line of a text.
    pub(crate) fn from_text(text: &str) -> Result<Self, Failure> {
        let line = text.trim_start().lines().next().unwrap_or_default().trim_end();
        let refuse = |what: &str, next: &str| Failure::new(Code::Usage, what).advise(next);
        let create = "Create one on an operator's host: strongroom token --site SITE --roles ROLES";
        if !line.starts_with(host_token::PREFIX) {
            return Err(match line {
                _ if line.starts_with("srhost") => refuse("the token is from a newer release", "Upgrade this host."),
                _ => refuse("this is not a host's token", create),
            });
        }
        host_token::decode(line).ok_or_else(|| {
            refuse("the token is mistyped or truncated", "Copy the whole line again, or copy it as a file.")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::HostRole;

    #[test]
    fn a_token_is_read_back_unless_it_was_altered() {
        let invitation = Invitation {
            name: "paris".into(),
            site: "paris".into(),
            endpoints: vec!["berlin.example:7411".into()],
            tokens: [(HostRole::Depot, "secret".to_owned())].into(),
            issuer: None,
            keyring: None,
            notifications: strongroom_notify::settings::Targets::default(),
            is_renewal: false,
        };
        let text = invitation.to_text().unwrap();
        assert_eq!(Invitation::from_text(&format!("\n {text} \nmore")).unwrap().tokens, invitation.tokens);
        for altered in [&text[..text.len() - 1], &text.replacen("ey", "ez", 1)] {
            assert_eq!(Invitation::from_text(altered).err().unwrap().to_string(), "the token is mistyped or truncated");
        }
    }
}
