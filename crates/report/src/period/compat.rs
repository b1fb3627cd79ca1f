//! The functions of earlier releases. The product does not use them.

use strongroom_model::failure::Failure;
use strongroom_operations::Client;

use crate::Report;
use crate::period::{ReportRequest, generate_for_html};

/// Generates a report. It needs the right to read the audit log.
pub fn generate(client: &Client, request: &ReportRequest<'_>) -> Result<Report, Failure> {
    generate_for_html(client, request).map(|(report, _)| report)
}
