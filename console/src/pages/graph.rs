//! The graph of a record's references, as inline SVG.

use maud::{Markup, html};
use strongroom_model::text;
use strongroom_operations::read::browse::Link;
use strongroom_operations::read::vocabulary::{Labels, field_label};

use super::widgets::{record_address, record_label};

const NODE_HEIGHT: usize = 44;
const NODE_STEP: usize = 54;
const NODE_WIDTH: usize = 250;
const LABEL_CHARS_MAX: usize = 30;

/// A record in the middle, with the records that refer to it on the left, and those that it refers to on the right.
pub(super) struct Graph<'a> {
    pub(super) source: &'a str,
    pub(super) snapshot: &'a str,
    pub(super) label: &'a str,
    pub(super) class: &'a str,
    pub(super) labels: &'a Labels,
    pub(super) referrers: &'a [Link],
    pub(super) references: &'a [Link],
}

fn clipped(text: &str, most: usize) -> String {
    if text.chars().count() <= most { text.to_owned() } else { text.chars().take(most - 1).chain(['…']).collect() }
}

fn node(x: usize, y: usize, class: &str, [title, subtitle]: [&str; 2]) -> Markup {
    html! { g class={ "node " (class) } {
        title { (title) " (" (subtitle) ")" }
        rect x=(x) y=(y) width=(NODE_WIDTH) height=(NODE_HEIGHT) rx="8" {}
        text x=(x + 12) y=(y + 19) { (clipped(title, LABEL_CHARS_MAX)) }
        text.small x=(x + 12) y=(y + 35) { (clipped(subtitle, LABEL_CHARS_MAX + 8)) }
    } }
}

impl Graph<'_> {
    pub(super) fn render(&self) -> Markup {
        let height = self.referrers.len().max(self.references.len()).max(1) * NODE_STEP;
        let middle = if self.referrers.is_empty() { 1 } else { NODE_WIDTH + 90 };
        let (right, centre) = (middle + NODE_WIDTH + 90, height / 2);
        let top = |links: &[Link], at: usize| {
            (height - links.len() * NODE_STEP + NODE_STEP - NODE_HEIGHT) / 2 + at * NODE_STEP
        };
        let edge = |x: usize, from: usize, to: usize| {
            format!("M{x} {from} C{0} {from} {0} {to} {1} {to} m-7 -4 l7 4 l-7 4", x + 45, x + 88)
        };
        html! { div.wide tabindex="0" { svg.graph width=(right + NODE_WIDTH + 2) height=(height) role="group" aria-label="References" {
            @for (at, link) in self.referrers.iter().enumerate() {
                path.edge d=(edge(NODE_WIDTH + 1, top(self.referrers, at) + NODE_HEIGHT / 2, centre)) {}
                (self.end(link, 1, top(self.referrers, at)))
            }
            @for (at, link) in self.references.iter().enumerate() {
                path.edge d=(edge(middle + NODE_WIDTH, centre, top(self.references, at) + NODE_HEIGHT / 2)) {}
                (self.end(link, right, top(self.references, at)))
            }
            (node(middle, centre - NODE_HEIGHT / 2, "own", [self.label, &self.labels.one(self.class)]))
        } } }
    }

    fn end(&self, link: &Link, x: usize, y: usize) -> Markup {
        let (field, class) = (field_label(&link.columns), self.labels.one(&link.class));
        let subtitle = if field.eq_ignore_ascii_case(&class) { class } else { format!("{class} · {field}") };
        match (link.records.as_slice(), link.total) {
            ([only], 1) => {
                let shape = node(x, y, "", [&record_label(only.name.as_deref(), only.key.as_deref()), &subtitle]);
                let address = only.key.as_ref().map(|key| record_address(self.source, self.snapshot, &only.class, key));
                html! { a href=[address] { (shape) } }
            }
            (_, 0) => node(x, y, "broken", ["missing record", &subtitle]),
            (_, total) => node(x, y, "", [&text::plural(total, "record", "records"), &subtitle]),
        }
    }
}
