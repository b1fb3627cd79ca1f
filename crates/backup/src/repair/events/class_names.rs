//! Decides which classes a name stands for: `subnetId`, `Computer` and `App\Models\Asset` each name one. Pure.

use std::collections::BTreeMap;
use std::rc::Rc;

use strongroom_core::profile::unqualified;

use super::interval::{Class, Interval};
use crate::snapshot::naming::words;

const ID_SUFFIXES: [&str; 7] = ["uuid", "guid", "ids", "id", "fk", "ref", "key"];

/// Whether a column's name says that it holds an id.
pub(super) fn is_id_name(name: &str) -> bool {
    words(name).iter().any(|word| word.ends_with("id") || word.ends_with("ids") || ID_SUFFIXES.contains(&word.as_str()))
}

/// Whether a column beside a type may be the id that goes with it.
pub(super) fn may_hold_id(name: &str) -> bool {
    is_id_name(name) || ["value", "target", "object", "subject"].iter().any(|it| name.eq_ignore_ascii_case(it))
}

/// Whether a column's name is that of a class and a short suffix in any language: `hostid`, `geraet_nr`.
pub(crate) fn is_named_after(column: &str, class: &str) -> bool {
    let mut parts = words(column);
    let last = parts.pop().unwrap_or_default();
    match last.strip_suffix("id").filter(|it| it.len() > 2) {
        Some(word) => parts.push(word.to_owned()),
        None if last.len() > 2 && !is_id_name(&last) => return false,
        None => {}
    }
    let own = endings(&words(unqualified(class)));
    endings(&parts).iter().any(|it| own.contains(it))
}

/// Whether a column's name says that it holds the type of something.
pub(super) fn is_type_name(name: &str) -> bool {
    let name = name.to_lowercase();
    ["type", "kind", "class", "table"].iter().any(|it| name.contains(it))
        || ["model", "entity", "object", "field"].iter().any(|it| name.ends_with(it))
}

pub(super) fn common_prefix(one: &str, other: &str) -> usize {
    one.bytes().zip(other.bytes()).take_while(|(one, other)| one.eq_ignore_ascii_case(other)).count()
}

/// A form that the singular and the plural of a word share.
fn stem(word: &str) -> &str {
    word.trim_end_matches(['s', 'e', 'i', 'y'])
}

/// The stems of a name's last word, last two words and so on, the longest first.
fn endings(words: &[String]) -> Vec<String> {
    let endings = (0..words.len()).filter_map(|from| Some(stem(&words.get(from..)?.concat()).to_owned()));
    endings.filter(|it| it.len() >= 2).collect()
}

/// The classes that other records can refer to.
pub(super) struct ClassNames(Vec<(Rc<Class>, Vec<String>)>);

impl ClassNames {
    pub(super) fn new(interval: &Interval) -> Self {
        let classes = interval.classes.values().filter(|class| !class.identifiers.is_empty());
        Self(classes.map(|class| (Rc::clone(class), endings(&words(unqualified(class.name()))))).collect())
    }

    /// The classes that a name in the class `holder` may stand for, the best first.
    pub(super) fn named(&self, name: &str, holder: &Class) -> Vec<Rc<Class>> {
        let mut parts = words(name);
        // In `users_id_tech`, the role follows the name.
        if let Some(at) = parts.iter().position(|it| ID_SUFFIXES.contains(&it.as_str())).filter(|at| *at > 0) {
            parts.truncate(at);
        } else if let Some(last) = parts.last_mut() {
            last.truncate(last.strip_suffix("ids").or_else(|| last.strip_suffix("id")).unwrap_or(last).len());
        }
        let (wanted, mut ranked) = (endings(&parts), BTreeMap::new());
        for (class, own) in &self.0 {
            let by_name =
                wanted.iter().enumerate().find_map(|(at, it)| Some((at, own.iter().position(|own| own == it)?)));
            let is_its_key = !wanted.is_empty()
                && is_id_name(name)
                && !ID_SUFFIXES.iter().any(|it| it.eq_ignore_ascii_case(name))
                && class.identifiers.iter().any(|it| it.name.eq_ignore_ascii_case(name));
            let is_parent = parts == ["parent"] && class.name() == holder.name();
            let distance = usize::MAX - common_prefix(class.name(), holder.name());
            if let Some(rank) = by_name.or((is_its_key || is_parent).then_some((0, usize::MAX))) {
                ranked.insert((!is_its_key, rank, distance, class.name()), Rc::clone(class));
            }
        }
        ranked.into_values().collect()
    }
}
