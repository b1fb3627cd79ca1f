//! Checks a connector against the user's own server.
//!
//! The read-only checks run where backups run. The write checks run in this process, as a restore does.

mod address;

use std::path::Path;
use std::sync::Arc;

use serde::Serialize;
use strongroom_backup::capture::source_test::{SourceChecks, check_reads};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_connector::ConnectOptions;
use strongroom_connector::checks::{CheckStatus, Checks};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_proto::common::v1::JobKind;

use self::address::Address;
use super::inspect::is_for_agent;
use crate::Client;
use crate::installation::agent_job::{Need, RemoteJob};
use crate::installation::login::Login;
use crate::installation::observer::Operation;
use crate::installation::secret::{Secret, first_line_of_file};

/// What to test.
pub struct TestRequest<'a> {
    /// The source's name or URL.
    pub source: &'a str,
    /// A file with its password, instead of the stored one.
    pub password_file: Option<&'a Path>,
    /// The URL of the test system for the write checks.
    pub write_to: Option<&'a str>,
    /// A file with the test system's password. The source's password is never sent there.
    pub write_password_file: Option<&'a Path>,
    /// Whether the caller shows [`TestReport::details`], which an agent encrypts.
    pub wants_details: bool,
}

/// A validated test. No server has been contacted for it.
#[derive(Serialize, schemars::JsonSchema)]
pub struct TestPlan<'a> {
    /// The source's name, or its URL without secrets.
    pub source: String,
    /// Null without `--write-to`.
    pub writes: Option<WritePlan>,
    #[serde(skip)]
    reader: Reader<'a>,
    #[serde(skip)]
    need: Need,
}

/// What the write checks will do.
#[derive(Serialize, schemars::JsonSchema)]
pub struct WritePlan {
    /// The test system's address.
    pub target: String,
    /// What is written there.
    pub action: &'static str,
    /// Sources of the same kind whose URLs this host does not have. The test system could be one of them.
    pub not_compared: Vec<String>,
    #[serde(skip)]
    url: Secret,
    #[serde(skip)]
    options: ConnectOptions,
}

/// Where the read-only checks run.
enum Reader<'a> {
    Agent(Box<RemoteJob<'a>>),
    Here(Login),
}

/// The result of a test. It has no name, address or value of the source or the test system.
#[derive(Serialize, schemars::JsonSchema)]
pub struct TestReport {
    /// The version of Strongroom.
    pub version: &'static str,
    /// Whether every listed check ran and passed.
    pub passed: bool,
    /// The source and all checks.
    #[serde(flatten)]
    pub source: SourceChecks,
    /// Null if the write checks were not requested.
    pub writes: Option<WriteReport>,
    /// The servers' messages, which may quote records.
    #[serde(skip)]
    pub details: Vec<String>,
}

/// The traces of the write checks.
#[derive(Serialize, schemars::JsonSchema)]
pub struct WriteReport {
    /// A random word in the name of each test object.
    pub marker: String,
    /// What stays on the test system, apart from its logs.
    pub left_behind: Vec<&'static str>,
}

impl<'a> TestPlan<'a> {
    /// Validates a request.
    pub fn new(client: &'a Client, request: &TestRequest<'_>) -> Result<Self, Failure> {
        let name = request.source;
        let reader = if is_for_agent(client, name) && request.password_file.is_none() {
            Reader::Agent(Box::new(RemoteJob::new(client, name, JobKind::Test)?))
        } else {
            let login = Login::find(client, name, request.password_file)?;
            login.open(client, None)?;
            Reader::Here(login)
        };
        Ok(Self {
            source: crate::installation::source_url::redact_word(&client.connectors, name),
            writes: request.write_to.map(|url| WritePlan::new(client, request, url)).transpose()?,
            reader,
            need: if request.wants_details { Need::Wanted } else { Need::Optional },
        })
    }

    /// Runs the checks. A check that fails is part of the report, not an error.
    pub fn run(self, client: &Client) -> Result<TestReport, Failure> {
        let (what, progress) = (format!("can't test {}", self.source), Arc::<Progress>::default());
        // The write checks ignore a cancellation, so that they remove their objects.
        let _tracker = client.track(Operation::Query, "testing the source".to_owned(), &progress);
        let (mut source, mut details) = match self.reader {
            Reader::Agent(mut job) => {
                job.progress = progress;
                let (source, details) =
                    job.run::<SourceChecks, Vec<String>>(&what, self.need).map_err(advise_on_agent)?;
                (source, details.unwrap_or_default())
            }
            Reader::Here(login) => {
                let options = client.connect_options(login.password.as_ref().map(|text| text.as_str()));
                check_reads(client.connector(&login.url)?, &login.url, &options, &login.open(client, None)?, &progress)
                    .attempt(|| what.clone())?
            }
        };
        let mut checks = Checks::default();
        let writes = self.writes.map(|plan| plan.run(client, &mut checks)).transpose()?;
        source.checks.extend_from_slice(checks.results());
        details.extend_from_slice(checks.details());
        let passed = source.checks.iter().all(|it| it.status == CheckStatus::Passed);
        Ok(TestReport { version: strongroom_host::version::NUMBER, passed, source, writes, details })
    }
}

/// An agent of an earlier release rejects this job with the same code as one that is offline.
fn advise_on_agent(failure: Failure) -> Failure {
    if failure.code() != Code::AgentUnavailable {
        return failure;
    }
    failure.advise("Check with `strongroom status` that the agent is running and upgraded, or run this command on its host with --agent DIR.")
}

impl WritePlan {
    fn new(client: &Client, request: &TestRequest<'_>, url: &str) -> Result<Self, Failure> {
        let source = Login::find(client, request.source, request.password_file)?.url;
        let connector = client.connector(&source)?;
        let engine = connector.engine();
        let action = connector.write_check_plan().ok_or_else(|| {
            Failure::new(
                Code::Usage,
                format!("the {engine} connector writes no single records, so it has no write checks"),
            )
            .advise("Run the command without --write-to.")
        })?;
        if !connector.accepts(url) {
            let what = format!("--write-to {} is not a URL for {engine}, the source's kind", client.redact(url));
            return Err(
                Failure::new(Code::Usage, what).advise(format!("Give a test system as {}.", connector.url_form()))
            );
        }
        let unusable = || "the URL of --write-to can't be used";
        let url = connector.resolve(url).attempt(unusable)?;
        let password = request.write_password_file.map(first_line_of_file).transpose()?;
        let options = client.connect_options(password.as_ref().map(|text| text.as_str()));
        let target = connector.live_target(&url, &options).attempt(unusable)?.place();
        let address = Address::of(client, &url)?;
        let refusal = |whose: &str| {
            Failure::new(Code::Usage, format!("{target} belongs to {whose}, so the write checks can't run there"))
                .advise("Give --write-to a test system that is not backed up, or run the command without it.")
        };
        if address.is_within(&Address::of(client, &source)?) {
            return Err(refusal("the source"));
        }
        let stored = client.local_agent()?.map(|folder| folder.all()).transpose();
        let mut compared = Vec::new();
        for other in stored.attempt(|| "can't read the agent's sources")?.unwrap_or_default().into_values().flatten() {
            let Ok(protected) = Address::of(client, &other.secrets.url) else { continue };
            if address.is_within(&protected) {
                return Err(refusal(&format!("the source {}", other.name)));
            }
            compared.push(other.facts.id);
        }
        let mut others = if client.require_installation().is_ok() { super::list(client)? } else { Vec::new() };
        others.retain(|it| !compared.contains(&it.id) && it.registered.as_ref().is_none_or(|it| it.engine == engine));
        let not_compared = others.into_iter().map(|it| it.source).collect();
        Ok(Self { target, action, not_compared, url: url.into(), options })
    }

    fn run(&self, client: &Client, checks: &mut Checks) -> Result<WriteReport, Failure> {
        let random: [u8; 4] = random_array(client.entropy.as_ref()).attempt(|| "can't name the test objects")?;
        let marker = format!("strongroom_test_{}", hex::encode(random));
        if let Err(error) = client.connector(&self.url)?.check_writes(&self.url, &self.options, &marker, checks) {
            checks.run("write.setup", "The test system accepts the login and the test objects", || Err(error));
        }
        if checks.results().iter().any(|it| it.status == CheckStatus::Failed) {
            checks.leaves(
                "Test objects may remain, because a write check failed. Search for the marker and delete them.",
            );
        }
        Ok(WriteReport { marker, left_behind: checks.left_behind().to_vec() })
    }
}

impl TestReport {
    /// The number of checks with a result.
    pub fn count(&self, status: CheckStatus) -> u64 {
        self.source.checks.iter().filter(|it| it.status == status).count() as u64
    }

    /// The failure that stands for the checks that did not pass, if there are any.
    pub fn shortfall(&self) -> Option<Failure> {
        let checks = |count| text::plural(count, "check", "checks");
        match (self.count(CheckStatus::Failed), self.count(CheckStatus::NotRun)) {
            (0, 0) => None,
            (0, count) => Some(Failure::new(Code::SourceTestIncomplete, format!("{} could not run", checks(count)))),
            (count, _) => {
                let failure = Failure::new(Code::SourceTestFailed, format!("{} failed", checks(count)));
                let has_error = self.source.checks.iter().any(|it| it.code.is_some());
                let next = "A request failed. Correct the cause that --details shows, then run the command again.";
                Some(if has_error { failure.advise(next) } else { failure })
            }
        }
    }
}
