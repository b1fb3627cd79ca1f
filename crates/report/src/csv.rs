//! CSV (RFC 4180) in which no text is a spreadsheet formula.

pub use strongroom_model::csv::field;
use strongroom_model::csv::joined;

use crate::{Report, Section, Value};

/// One line of texts.
pub fn line<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> String {
    joined(texts.into_iter().map(|text| field(text.as_ref())))
}

fn section(section: &Section) -> String {
    let keys = || section.columns.iter().map(|column| column.key);
    let mut text = line(["section"].into_iter().chain(keys()).chain(["attention", "evidence"]));
    for row in &section.rows {
        let value = |key| match row.values.get(key) {
            None | Some(Value::Null) => String::new(),
            Some(Value::Integer(number)) => number.to_string(),
            Some(Value::Number(number)) => number.to_string(),
            Some(Value::Text(text)) => field(text),
        };
        let evidence = row.evidence.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        let fields = [section.id.to_owned()].into_iter().chain(keys().map(value));
        text.push_str(&joined(fields.chain([row.attention.to_string(), evidence])));
    }
    text
}

/// All sections of a report, each with its own header, separated by empty lines.
pub fn report(report: &Report) -> String {
    report.sections.iter().map(section).collect::<Vec<_>>().join("\r\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cell, Row};

    #[test]
    fn text_is_never_a_formula() {
        for text in ["=cmd()", "+1", "-1", "@SUM(A1)", "  =1", "\t1"] {
            assert_eq!(field(text), format!("\"'{text}\""));
        }
        assert_eq!(line(["a;=b", "say \"x\"", "a-b"]), "\"a;=b\",\"say \"\"x\"\"\",a-b\r\n");
    }

    #[test]
    fn a_negative_number_stays_a_number() {
        let mut table = Section::new("s", "S", "", &[("growth_bytes", "#growth"), ("owner", "owner")]);
        table.push(
            [Cell(Value::Integer(-5), String::new()), Cell::none()],
            Row { evidence: vec![3, 4], ..Row::default() },
        );
        assert_eq!(section(&table), "section,growth_bytes,owner,attention,evidence\r\ns,-5,,false,3 4\r\n");
    }
}
