//! Logs in on a replication connection, with the methods that ordinary sessions support.

use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{self, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use tokio_postgres::Config;
use tokio_postgres::config::ChannelBinding;
use tokio_postgres::fallible_iterator::FallibleIterator as _;

use super::wire::{Frame, Wire, WireError};

/// Logs in, and waits until the server is ready.
pub(super) fn log_in(wire: &mut Wire, config: &Config, application: &str) -> Result<(), WireError> {
    let user = match config.get_user() {
        Some(user) => user.to_owned(),
        None => whoami::username().map_err(|error| WireError::Io(error.into()))?,
    };
    let fixed = [("user", user.as_str()), ("replication", "database"), ("application_name", application)];
    let optional = [("database", config.get_dbname()), ("options", config.get_options())];
    let parameters = fixed.into_iter().chain(optional.into_iter().filter_map(|(name, value)| Some((name, value?))));
    wire.send(|out| frontend::startup_message(parameters, out))?;

    let password = config.get_password().unwrap_or_default();
    let Frame::Message(request) = wire.receive()? else { return Err(WireError::Unexpected) };
    match request {
        Message::AuthenticationSasl(body) => {
            let offers_binding = body.mechanisms().any(|name| Ok(name == SCRAM_SHA_256_PLUS))?;
            scram(wire, password, config.get_channel_binding(), offers_binding)?;
        }
        _ if config.get_channel_binding() == ChannelBinding::Require => return Err(WireError::NoChannelBinding),
        Message::AuthenticationOk => {}
        Message::AuthenticationCleartextPassword => wire.send(|out| frontend::password_message(password, out))?,
        Message::AuthenticationMd5Password(body) => {
            let hash = md5_hash(user.as_bytes(), password, body.salt());
            wire.send(|out| frontend::password_message(hash.as_bytes(), out))?;
        }
        _ => return Err(WireError::Method),
    }
    wire.wait_until_ready()
}

fn scram(wire: &mut Wire, password: &[u8], wanted: ChannelBinding, is_offered: bool) -> Result<(), WireError> {
    let (mechanism, binding) = match wire.socket().certificate_hash().filter(|_| wanted != ChannelBinding::Disable) {
        Some(hash) if is_offered => (SCRAM_SHA_256_PLUS, sasl::ChannelBinding::tls_server_end_point(hash.to_vec())),
        _ if wanted == ChannelBinding::Require => return Err(WireError::NoChannelBinding),
        Some(_) => (SCRAM_SHA_256, sasl::ChannelBinding::unrequested()),
        None => (SCRAM_SHA_256, sasl::ChannelBinding::unsupported()),
    };
    let mut exchange = ScramSha256::new(password, binding);
    wire.send(|out| frontend::sasl_initial_response(mechanism, exchange.message(), out))?;
    let Frame::Message(Message::AuthenticationSaslContinue(challenge)) = wire.receive()? else {
        return Err(WireError::Unexpected);
    };
    exchange.update(challenge.data())?;
    wire.send(|out| frontend::sasl_response(exchange.message(), out))?;
    let Frame::Message(Message::AuthenticationSaslFinal(proof)) = wire.receive()? else {
        return Err(WireError::Unexpected);
    };
    Ok(exchange.finish(proof.data())?)
}
