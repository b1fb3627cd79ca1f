//! The place into which a drill restores one source: a throwaway target, or one that the operator provides.

use std::path::Path;
use std::time::Duration;

use strongroom_connector::sandbox::{SandboxRequest, Sandboxes, Scratch};
use strongroom_connector::source::SourceMetadata;
use strongroom_connector::{ConnectOptions, Connector};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::secret::first_line_of_file;
use strongroom_operations::read::reader::SelectedSnapshot;
use strongroom_operations::read::upload_route::UploadRoute;
use strongroom_operations::restore::Destination;

use crate::{Check, CheckKind, Drill, TargetSpec, Verdict};

/// A sandbox that is known to be possible, and has not been started.
pub(super) struct SandboxPlan<'a> {
    client: &'a Client,
    drill: &'a Drill,
    connector: &'a dyn Connector,
    given: Option<&'a TargetSpec>,
    metadata: SourceMetadata,
    options: ConnectOptions,
    pub(super) description: String,
}

impl<'a> SandboxPlan<'a> {
    pub(super) fn new(client: &'a Client, drill: &'a Drill, selected: &SelectedSnapshot) -> Result<Self, Failure> {
        UploadRoute::refuse(client, &selected.snapshot, "drill the restore of", &[])?;
        let (source, engine) = (&selected.source, &selected.snapshot.body.engine);
        let connector = client.connectors.for_engine(engine).ok_or_else(|| {
            Failure::new(Code::UnknownFormat, format!("this program has no connector for {engine} snapshots"))
        })?;
        let given = drill.target_of(source);
        let password = given.and_then(|it| it.password_file.as_deref()).map(first_line_of_file).transpose()?;
        let mut plan = Self {
            client,
            drill,
            connector,
            given,
            metadata: selected.metadata()?,
            options: ConnectOptions { password, ..client.connect_options(None) },
            description: String::new(),
        };
        plan.description = match (given, connector.sandboxes()) {
            (Some(target), _) => plan.require_usable(target).map(|()| client.redact(&target.url))?,
            (None, Some(sandboxes)) => {
                sandboxes.describe(&plan.request()).attempt(|| format!("can't start a sandbox for {source}"))?
            }
            (None, None) => {
                let next =
                    format!("Give a test system with --to {}, or as a [[target]] in a playbook.", connector.url_form());
                return Err(Failure::new(
                    Code::Usage,
                    format!("a drill can't start a throwaway {engine} server for {source}"),
                )
                .advise(next));
            }
        };
        Ok(plan)
    }

    fn request(&self) -> SandboxRequest<'_> {
        SandboxRequest { metadata: &self.metadata, programs: self.drill.playbook.programs.as_deref() }
    }

    /// Refuses a target that the drill must not write to, or remove afterwards.
    fn require_usable(&self, target: &TargetSpec) -> Result<(), Failure> {
        let shown = self.client.redact(&target.url);
        let refuse = |why: &str, next: &str| {
            Err(Failure::new(Code::Usage, format!("the drill's target {shown} {why}")).advise(next))
        };
        if !self.connector.accepts(&target.url) {
            let next = format!("Give a URL of the form {}.", self.connector.url_form());
            return refuse(&format!("can't take a snapshot of {}", self.connector.engine()), &next);
        }
        if self.destination(&target.url).is_source(self.client)? {
            return refuse("is a registered source", "Give a test system. A drill never writes to a source.");
        }
        let Some(sandboxes) = self.connector.sandboxes() else { return Ok(()) };
        if target.replace {
            return refuse("can't be replaced", "Remove `replace`, which is for services that are restored in place.");
        }
        if sandboxes
            .exists(&target.url, &self.options)
            .attempt(|| format!("the drill's target {shown} can't be used"))?
        {
            let next = "Give a name that is not in use: the drill creates its target, and removes it afterwards.";
            return refuse("exists already", next);
        }
        Ok(())
    }

    fn destination<'u>(&'u self, url: &'u str) -> Destination<'u> {
        Destination {
            url,
            password_file: None,
            password: self.options.password.as_ref().map(|password| password.as_str()),
            role: None,
            environment: None,
            may_cross_environments: false,
        }
    }

    pub(super) fn start(self) -> Result<Sandbox<'a>, Failure> {
        let what = || format!("can't start {}", self.description);
        let token = hex::encode(random_array::<4>(self.client.entropy.as_ref()).attempt(what)?);
        let parent = self.drill.playbook.directory.clone().unwrap_or_else(std::env::temp_dir);
        let mut scratch = Scratch::create(&parent, &token).attempt(what)?;
        let url = match (self.given, self.connector.sandboxes()) {
            (None, Some(sandboxes)) => sandboxes.start(&self.request(), &mut scratch).attempt(what)?,
            (given, _) => given.map_or_default(|target| target.url.clone()),
        };
        Ok(Sandbox { plan: self, url, scratch, is_created: false })
    }
}

/// A sandbox that is ready. A throwaway target is removed when this is dropped.
pub(super) struct Sandbox<'a> {
    plan: SandboxPlan<'a>,
    pub(super) url: String,
    scratch: Scratch,
    /// Whether the drill has created the database or directory at the URL, and so may remove it.
    pub(super) is_created: bool,
}

impl Sandbox<'_> {
    pub(super) fn destination(&self) -> Destination<'_> {
        self.plan.destination(&self.url)
    }

    /// A private directory that is removed with the sandbox.
    pub(super) fn directory(&self) -> &Path {
        self.scratch.path()
    }

    pub(super) fn replaces(&self) -> bool {
        self.plan.given.is_some_and(|target| target.replace)
    }

    pub(super) fn engine(&self) -> Option<&dyn Sandboxes> {
        self.plan.connector.sandboxes()
    }

    /// The target of a partial restore.
    pub(super) fn live(&self) -> Result<Box<dyn strongroom_connector::live::LiveTarget>, Failure> {
        self.plan.connector.live_target(&self.url, &self.plan.options).attempt(|| "the sandbox can't be used")
    }

    pub(super) fn query(&self, sql: &str, timeout: Duration) -> Result<Option<String>, Failure> {
        let engine = self.engine().ok_or_else(|| {
            Failure::new(Code::Usage, format!("{} can't be queried with SQL", self.plan.description))
                .advise("Use a [[command]] check instead.")
        })?;
        engine.query(&self.url, &self.plan.options, sql, timeout).attempt(|| "the query failed")
    }

    pub(super) fn clean_up(mut self) -> Check {
        let engine = self.plan.connector.sandboxes();
        let given = engine.filter(|_| self.plan.given.is_some() && self.is_created);
        let removed = given.map_or(Ok(()), |engine| engine.remove(&self.url, &self.plan.options));
        let description = &self.plan.description;
        match removed.and(self.scratch.remove()).attempt(|| format!("can't remove {description}")) {
            Err(failure) => Check::error(CheckKind::Cleanup, &failure.advise("Remove it by hand.")),
            Ok(()) if engine.is_some() => Check::of(CheckKind::Cleanup, true, "the sandbox is removed"),
            Ok(()) => Check::new(
                CheckKind::Cleanup,
                Verdict::Warning,
                format!("the restored records remain in {description}"),
            ),
        }
    }
}
