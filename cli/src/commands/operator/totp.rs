//! `operator totp`: enrols or removes an authenticator.

use std::io::IsTerminal as _;

use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::govern::access::totp::{self, Enrolment, parse_code};

use super::tell;
use crate::app::App;
use crate::args::operator::OperatorTotp;
use crate::exit::Exit;
use crate::render::write_err;

pub(super) fn run(options: &OperatorTotp, app: &App) -> Result<Exit, Failure> {
    let (app, is_plan) = (&app.at(&options.asked.cluster), options.asked.plan);
    if let Some(name) = &options.reset.as_deref().map(super::typed_name) {
        totp::reset(app, name, !is_plan)?;
        app.output.say(format!("The authenticator of {name} will no longer be accepted."));
        return Ok(tell(app, "totp-reset", name, Vec::new(), !is_plan));
    }
    let (file, is_terminal) = (options.secret_file.as_deref().filter(|_| !is_plan), std::io::stdin().is_terminal());
    if !is_plan && !is_terminal && file.is_none() {
        return Err(Failure::new(Code::Usage, "there is no terminal to ask for a code").advise(
            "Give --secret-file FILE, add its secret to your authenticator, and run the command again with --code.",
        ));
    }
    let enrolment = Enrolment::begin(app, file)?;
    let code = match options.code {
        _ if is_plan => {
            app.output.say(format!("An authenticator would be enrolled for {}.", enrolment.name));
            None
        }
        None if is_terminal => Some(prompt(&enrolment)?),
        None => {
            app.output.say("Add the secret in the file to your authenticator, then run the command again with --code.");
            None
        }
        code => code,
    };
    code.map(|code| enrolment.finish(app, code)).transpose()?;
    Ok(tell(app, "totp", &enrolment.name, Vec::new(), code.is_some()))
}

fn prompt(enrolment: &Enrolment) -> Result<u32, Failure> {
    write_err(&format!(
        "Add this to your authenticator, and keep a copy in a safe place:\n  {}\nIts current code:",
        enrolment.url()
    ));
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).attempt(|| "can't read the code")?;
    parse_code(&answer).map_err(|why| Failure::new(Code::Usage, why).advise("Run the command again."))
}
