//! Sends a write, waits for its jobs, and reads what they rejected.

use std::time::Duration;

use strongroom_api::{Json, Request, pause};
use strongroom_connector::source::SourceError;

use crate::records::is_empty;
use crate::server::Server;

const POLL_INTERVAL_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// The write has ended, but may have rejected some objects.
    Finished,
    /// The request was refused, and nothing was written.
    Refused,
    /// The job failed, and may have written some objects.
    Failed,
    /// Only one of Alation's two stores of field values was written.
    SecondJobFailed,
}

pub(crate) struct Report {
    pub(crate) status: Status,
    pub(crate) errors: Vec<String>,
    /// The job's result, or the response if there was no job.
    pub(crate) result: Json,
}

/// The query parameter that identifies a job, and its value.
type Job = (&'static str, String);

pub(crate) fn run(server: &Server, request: &Request) -> Result<Report, SourceError> {
    let response = server.http.send(request)?;
    let body = Json::parse(&response.body).unwrap_or_default();
    if matches!(response.status, 400 | 403 | 404 | 405 | 409 | 413 | 422) {
        let mut details = errors_in(&body);
        if details.is_empty() && !body.is_null() && body.get("detail").text().is_empty() {
            details.push(body.to_string());
        }
        let errors = vec![[vec![response.reason()], details].concat().join(": ")];
        return Ok(Report { status: Status::Refused, errors, result: Json::Null });
    }
    response.success()?;
    let Some(job) = job_of(&body) else {
        let status = if body.get("status").text() == "failed" { Status::Failed } else { Status::Finished };
        let errors = if status == Status::Failed { vec![body.to_string()] } else { errors_in(&body) };
        return Ok(Report { status, errors, result: body });
    };
    let mut report = wait(server, &job)?;
    if let Some(job) = second_job(&report.result) {
        let second = wait(server, &job)?;
        report.errors.extend(second.errors);
        if second.status == Status::Failed {
            report.status = Status::SecondJobFailed;
        }
    }
    Ok(report)
}

fn wait(server: &Server, (parameter, job): &Job) -> Result<Report, SourceError> {
    let request = Request::path("GET", "api/v1/bulk_metadata/job/").query(parameter, job);
    let (clock, timeout) = (&server.endpoint.clock, server.endpoint.job_timeout);
    let (started, mut interval) = (clock.monotonic(), Duration::from_millis(50));
    loop {
        // Any other code would let the restore continue while the outcome of this write is unknown.
        let mut state = server.read(&request)?.json().map_err(|error| {
            let next = "Check that the login may read jobs, and that this one has ended. Then run the command again.";
            server.http.error(format!("the status of job {job} can't be read: {error}")).advise(next)
        })?;
        let result = decoded(state.take("result"));
        match state.get("status").text().to_lowercase().as_str() {
            "successful" | "partially_successful" => {
                let errors = errors_in(&result).iter().map(|error| format!("job {job} reported: {error}")).collect();
                return Ok(Report { status: Status::Finished, errors, result });
            }
            "failed" => {
                let errors = vec![format!("job {job} failed: {}: {result}", state.get("msg").text())];
                return Ok(Report { status: Status::Failed, errors, result });
            }
            status if clock.monotonic().since(started) >= timeout => {
                let message = format!("job {job} has not ended after {} s (status: {status})", timeout.as_secs());
                return Err(server.http.error(format!("{message}, and may still write its objects")).advise(
                    "Wait until the job has ended in Alation, then run the command again. To wait longer, add \
                     job_timeout=2h to the URL.",
                ));
            }
            _ => pause(interval),
        }
        interval = (interval * 2).min(POLL_INTERVAL_MAX);
    }
}

fn job_of(body: &Json) -> Option<Job> {
    let (task, job) = (body.get("task").get("id"), body.get("job").get("id"));
    let namings = [("id", task), ("id", job), ("name", body.get("job_name")), ("id", body.get("job_id"))];
    namings.into_iter().map(|(name, value)| (name, value.text().to_owned())).find(|(_, value)| !value.is_empty())
}

fn second_job(result: &Json) -> Option<Job> {
    let (_, id) = result.items().iter().find_map(|text| text.text().rsplit_once("jobs API):"))?;
    Some(("id", id.trim().parse::<u64>().ok()?.to_string()))
}

/// A result, or each of its items, may be JSON inside a string.
fn decoded(result: Json) -> Json {
    match result {
        Json::String(text) if text.starts_with(['{', '[']) => Json::from_cell(&text),
        Json::Array(items) => items.into_iter().map(decoded).collect(),
        other => other,
    }
}

/// The errors in a result, whose shape differs between endpoints.
fn errors_in(result: &Json) -> Vec<String> {
    match result {
        Json::Array(items) => items.iter().flat_map(errors_in).collect(),
        Json::String(text) => {
            let lower = text.to_lowercase().replace("failed: 0", "");
            let is_error = ["fail", "error", "reject", "invalid"].iter().any(|word| lower.contains(word));
            is_error.then(|| text.clone()).into_iter().collect()
        }
        _ => {
            let mut errors = Vec::new();
            for (name, value) in result.members() {
                if name == "data" || name == "msg" {
                    errors.extend(errors_in(value));
                } else if ["error", "fail", "invalid"].iter().any(|start| name.starts_with(start)) {
                    let items = value.items().iter().filter(|it| !is_empty(it) && !matches!(it, Json::Raw(_)));
                    // An item of `invalid_documents` also repeats the whole document.
                    let error = |it: &Json| {
                        if it.get("index").is_null() || it.get("errors").is_null() { it } else { it.get("errors") }
                            .clone()
                    };
                    errors.extend(items.map(error).map(Json::into_cell));
                }
            }
            errors
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_found_in_each_shape_of_result() {
        for (result, count) in [
            (r#"[{"response": "Upserted", "mapping": [{"id": 1, "key": "1.errors"}], "errors": []}]"#, 0),
            (r#"[{"mapping": [], "errors": ["a", {"key": "b"}]}]"#, 2),
            (r#""{\"error_objects\": [\"a\"], \"error\": null}""#, 1),
            (r#"["{\"msg\": \"Done\", \"data\": {\"errors\": [\"a\"]}}"]"#, 1),
            (r#"["[Succeeded: 2, Failed: 0, Total: 2]"]"#, 0),
            (r#"["[Succeeded: 1, Failed: 1, Total: 2]"]"#, 1),
            (r#"{"created_terms": [{"id": 1, "title": "Failure rate"}]}"#, 0),
            (r#"{"job_id": null, "invalid_terms": [{"index": 0, "errors": ["a"], "term": {}}]}"#, 1),
        ] {
            assert_eq!(errors_in(&decoded(Json::from_cell(result))).len(), count, "{result}");
        }
    }
}
