//! The chart of a class's changes in each backup, which the incident page embeds.

use maud::{Markup, html};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::read::browse::listing;
use strongroom_operations::read::incident::usual::{self, Step};

use super::charts::{percent, scaled};
use super::{Context, layout};
use crate::http::Response;

const HEIGHT: u64 = 96;
/// A short history gets columns of the usual width.
const COLUMNS_MIN: u64 = 12;

pub(crate) fn show(context: &Context<'_>, source: &str) -> Result<Response, Failure> {
    context.require_records()?;
    let (class, selected) =
        (context.required("class")?, super::open(context.client(), source, context.required("snapshot")?)?);
    let (label, steps) = (listing::labels(&selected)?.many(class), usual::steps(&selected, class)?);
    let markup =
        html! { section.card { h2 { (label) ": changes in each backup" } div.embeddable { (chart(&steps)) } } };
    Ok(layout::source_page(context, source, &markup))
}

fn chart(steps: &[Step]) -> Markup {
    let Some((last, earlier)) = steps.split_last() else {
        return html! { p.hint { "No earlier snapshot can be compared." } };
    };
    let (largest, count) = (steps.iter().map(Step::total).max().unwrap_or(0), steps.len() as u64);
    let columns = count.max(COLUMNS_MIN);
    let usually = match usual::median(earlier).zip(earlier.iter().map(Step::total).max()) {
        Some((median, most)) => format!("usually {}, and at most {}", text::count(median), text::count(most)),
        None => "there is no earlier change to compare with".to_owned(),
    };
    html! {
        p.hint { strong { (text::count(last.total())) } " this time; " (usually) "." }
        svg.chart height=(HEIGHT) role="img" aria-label="Changed records in each backup" {
            @for (at, it) in (columns - count..).zip(steps) {
                @let (height, [added, changed, deleted]) = (scaled(it.total(), largest, HEIGHT - 3) + 3, it.counts.map(text::count));
                rect.bar.none[it.total() == 0].bad[at + 1 == columns] x=(percent(at * 10 + 1, columns * 10)) width=(percent(8, columns * 10)) y=(HEIGHT - height) height=(height) rx="2" {
                    title { (text::time(it.taken)) ": " (added) " added, " (changed) " changed, " (deleted) " deleted" }
                }
            }
        }
        div.axis { span { @if let Some(first) = earlier.first() { "since " (text::time(first.taken)) } } span { "this backup" } }
    }
}
