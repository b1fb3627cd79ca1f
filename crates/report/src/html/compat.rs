//! The functions of earlier releases. The product does not use them.

use maud::Markup;

use crate::Report;
use crate::html::{Presentation, body_with, page_with};

/// A self-contained page without charts.
pub fn page(report: &Report) -> String {
    page_with(report, &Presentation::default())
}

/// Everything but the title and the charts.
pub fn body(report: &Report) -> Markup {
    body_with(report, &Presentation::default())
}
