//! A database of plain lists, which makes random changes and logs them with the omissions of real servers.

use strongroom_core::entropy::random_array;
use strongroom_core::record::ColumnId;
use strongroom_journal::{Action, Change, Coverage, Entry, ForeignKey, Operation};
use strongroom_platform::rng::SimEntropy;

use super::fixture::{KEYLESS, Row, State, change, logged};

const CLASSES: [&str; 7] = ["site", "rack", "port", "folder", KEYLESS, "doc", "doc"];

/// Child, parent, on delete, on update.
const LINKS: [(&str, &str, Action, Action); 4] = [
    ("rack", "site", Action::Cascade, Action::Cascade),
    ("port", "rack", Action::SetNull, Action::SetNull),
    (KEYLESS, "rack", Action::Cascade, Action::Cascade),
    ("folder", "folder", Action::Cascade, Action::Restrict),
];

pub(super) fn start() -> Entry {
    let keys = LINKS.map(|(child, parent, on_delete, on_update)| ForeignKey {
        child: child.to_owned(),
        child_columns: vec![ColumnId(2)],
        parent: parent.to_owned(),
        parent_columns: vec![ColumnId(1)],
        on_delete,
        on_update,
    });
    Entry::Start(Coverage { foreign_keys: keys.into(), ..Coverage::default() })
}

pub(super) struct Model {
    pub(super) state: State,
    entropy: SimEntropy,
}

impl Model {
    pub(super) fn new(seed: u64) -> Self {
        let mut this =
            Self { state: CLASSES.map(|class| (class, Vec::new())).into(), entropy: SimEntropy::from_seed(seed) };
        for class in CLASSES {
            for _ in 0..[0, 4, 30, 150][this.below(4)] {
                this.insert(class);
            }
        }
        this
    }

    pub(super) fn below(&self, bound: usize) -> usize {
        usize::from(u16::from_be_bytes(random_array(&self.entropy).unwrap())) % bound
    }

    fn rows(&mut self, class: &str) -> &mut Vec<Row> {
        self.state.get_mut(class).unwrap()
    }

    /// A row with an unused key. Keys are used again, and keyless rows repeat.
    fn new_row(&self, class: &str) -> Row {
        let rows = &self.state[class];
        let mut ids = std::iter::repeat_with(|| self.below(2 * rows.len() + 5).to_string());
        let id =
            if class == KEYLESS { None } else { ids.find(|id| rows.iter().all(|row| row[0].as_ref() != Some(id))) };
        let parents = LINKS.iter().find(|link| link.0 == class).map_or(rows, |link| &self.state[link.1]);
        let parent = parents.get(self.below(parents.len() + 1)).and_then(|row| row[0].clone());
        let note =
            [None, Some(1), Some(1024), Some(1025)][self.below(4)].map(|len| self.below(2).to_string().repeat(len));
        [id, parent, note]
    }

    fn insert(&mut self, class: &str) -> Entry {
        let row = self.new_row(class);
        self.rows(class).push(row.clone());
        change(class, Operation::Insert { row: logged(&row) })
    }

    /// Runs one statement, and returns its log.
    pub(super) fn statement(&mut self) -> Vec<Entry> {
        let (class, choice) = (CLASSES[self.below(CLASSES.len())], self.below(100));
        if choice == 0 {
            self.rows(class).clear();
            return vec![change(class, Operation::Truncate)];
        }
        if choice < 30 || self.state[class].len() < 2 {
            return vec![self.insert(class)];
        }
        let at = self.below(self.state[class].len());
        let old = self.rows(class).remove(at);
        if class == "doc" && choice < 40 {
            return self.swap_keys(old);
        }
        let identity = logged(if class == KEYLESS || self.below(3) == 0 { &old } else { &old[..1] });
        let (operation, new) =
            if choice < 55 { (Operation::Delete { old: identity }, None) } else { self.update(class, &old, identity) };
        let cascades = self.below(8) > 0;
        if cascades && new != old[0] {
            self.cascade(class, &old, new.as_ref());
        }
        vec![Entry::Change(Change { class: class.to_owned(), operation, cascades })]
    }

    /// Adds the successor of a row, and returns its id.
    fn update(&mut self, class: &str, old: &Row, identity: Vec<u8>) -> (Operation, Option<String>) {
        let (mut new, keeps_key, keeps_note) =
            (self.new_row(class), self.below(3) > 0, self.below(2) == 0 && old[2].is_some());
        for (at, _) in [(0, keeps_key), (2, keeps_note)].into_iter().filter(|it| it.1) {
            new[at].clone_from(&old[at]);
        }
        self.rows(class).push(new.clone());
        let (row, unchanged) =
            if keeps_note { (logged(&new[..2]), vec![ColumnId(3)]) } else { (logged(&new), Vec::new()) };
        let old = (class == KEYLESS || !keeps_key || self.below(2) == 0).then_some(identity);
        (Operation::Update { old, row, unchanged }, new[0].take())
    }

    /// Under a deferred key, two rows have the same key between the two changes.
    fn swap_keys(&mut self, first: Row) -> Vec<Entry> {
        let second = self.rows("doc").pop().unwrap();
        let ids = [second[0].clone(), first[0].clone()];
        let updates = [first, second].into_iter().zip(ids).map(|(old, id)| {
            let new = [id, old[1].clone(), old[2].clone()];
            self.rows("doc").push(new.clone());
            change("doc", Operation::Update { old: Some(logged(&old)), row: logged(&new), unchanged: Vec::new() })
        });
        updates.collect()
    }

    fn cascade(&mut self, class: &str, old: &Row, new_id: Option<&String>) {
        for (child, _, on_delete, on_update) in LINKS.into_iter().filter(|link| link.1 == class) {
            let action = if new_id.is_some() { on_update } else { on_delete };
            while let Some(at) = self.state[child].iter().position(|row| row[1] == old[0]) {
                match (action, new_id) {
                    (Action::Restrict, _) => break,
                    (Action::SetNull, _) => self.rows(child)[at][1] = None,
                    (Action::Cascade, Some(_)) => self.rows(child)[at][1] = new_id.cloned(),
                    (Action::Cascade, None) => {
                        let removed = self.rows(child).remove(at);
                        self.cascade(child, &removed, None);
                    }
                }
            }
        }
    }
}
