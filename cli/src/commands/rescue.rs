//! `rescue`: a restore from a depot and a key file alone.

mod list;

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::govern::keys::fingerprint;
use strongroom_operations::read::export::upload::UploadRequest;
use strongroom_operations::read::point::LATEST;
use strongroom_operations::restore::rescue::{self, RescueRequest};

use super::{export, restore};
use crate::app::App;
use crate::args::{ExportFormat, Rescue, Restore};
use crate::exit::Exit;
use crate::render::text;

/// What is to be done.
enum Deed {
    List,
    Restore(Box<Restore>),
    Export(ExportFormat),
}

/// Lists a depot's snapshots, or brings one back.
pub(super) fn run(options: &Rescue, app: &App) -> Result<Exit, Failure> {
    let app = &app.clone().with_authority(options.authority.as_deref().map(fingerprint).transpose()?);
    let selector = options.point.selector(options.snapshot.as_deref().unwrap_or_default())?;
    let is_selected = options.snapshot.is_some() || options.point.given().is_some();
    let request = RescueRequest {
        depot: &options.depot,
        key: &options.key,
        trusts_keyring: options.trust_keyring,
        scratch: options.scratch.as_deref(),
        source: options.source.as_deref(),
        snapshot: is_selected.then_some(selector.as_str()),
        expect_root: options.expect_root.as_deref(),
    };
    let select = |allow_damaged| {
        let selected = rescue::select(app, &request, allow_damaged);
        selected.inspect(|it| {
            app.output.note(format!("The root hash of the snapshot is {}.", it.head().root));
            if let Some(point) = it.snapshot.point.as_ref().filter(|_| !is_selected || selector.ends_with(LATEST)) {
                let time = text::fine_time(point.time);
                app.output
                    .note(format!("The last point found in this depot is {time}; another depot may have a later one."));
            }
        })
    };
    let upload = export::upload_request(&options.upload, options.format)?;
    let done = match deed(options)? {
        Deed::List => return list::run(&request, options.read_data, app),
        Deed::Restore(restore) => restore::into_target(&restore, app, select(false)?),
        Deed::Export(format) => {
            let (class, masking) = (options.class.as_deref(), options.masking.request());
            let request = UploadRequest { class, masking, ..upload };
            export::write(app, select(true)?, format, &request, options.output.as_deref())
        }
    };
    done.map_err(|failure| {
        let advice = "See what can still be restored with `strongroom rescue --ls --read-data`, or use another copy.";
        let advice =
            if request.reads_bundles() { "Replace the volumes that `strongroom bundle verify` names." } else { advice };
        if failure.code() == Code::Damaged { failure.advise(advice) } else { failure }
    })
}

fn deed(options: &Rescue) -> Result<Deed, Failure> {
    match (options.ls, &options.to, options.format) {
        (true, _, _) => Ok(Deed::List),
        (false, Some(to), None) => Ok(Deed::Restore(Box::new(Restore {
            to: vec![to.clone()],
            password_file: options.password_file.clone(),
            plan: options.plan,
            over: options.over,
            yes: options.yes,
            loaders: options.loaders,
            choices: options.choices.clone(),
            masking: options.masking.clone(),
            ..Restore::default()
        }))),
        (false, None, Some(format)) => Ok(Deed::Export(format)),
        (false, None, None) => Err(Failure::new(Code::Usage, "no rescue action was given")
            .advise("Give --ls to list the snapshots, --to URL to restore, or --format to write an export.")),
        (false, Some(_), Some(_)) => Err(Failure::new(Code::Usage, "a rescue takes only one target")
            .advise("Give either --to URL or --format, and run it twice for both.")),
    }
}
