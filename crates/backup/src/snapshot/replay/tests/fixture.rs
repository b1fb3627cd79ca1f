//! Snapshots and intervals in memory. Every class has the text columns `id`, `parent` and `note`.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use strongroom_core::blob::BlobLength;
use strongroom_core::codec::put_bytes;
use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::error::Code;
use strongroom_core::frame::{Frame, ObjectKind};
use strongroom_core::id::{BlobId, ClassId, Hint};
use strongroom_core::manifest::{BlobEntry, ClassEntry, JournalCheck, ManifestBody, NodeRef};
use strongroom_core::record::{ClassSchema, Codec, Column, ColumnId, Key, KeySpec, RecordEncoder, keyless_key};
use strongroom_core::time::WallTime;
use strongroom_core::tree::block::BlockWriter;
use strongroom_core::tree::cutter::Cutter;
use strongroom_core::tree::leaf::{Leaf, LeafContext};
use strongroom_core::tree::node::{Child, Node};
use strongroom_core::tree::params::{PartId, TreeParams, class_root};
use strongroom_core::tree::reader::{Body, Form, PartSource};
use strongroom_core::tree::scaffold::NodeBuilder;
use strongroom_journal::{Change, Commit, Entry, Mark, Operation, Position, RowEncoder, TransactionId, Visibility};
use strongroom_model::failure::Failure;

use crate::snapshot::replay::{Base, History, Parts, StoredInterval};
use crate::snapshot::view::{ObjectStore, SnapshotView};

pub(super) const KEYLESS: &str = "tag";

pub(super) type Row = [Option<String>; 3];
pub(super) type State = BTreeMap<&'static str, Vec<Row>>;

pub(super) fn schema(class: &str) -> ClassSchema {
    let columns = (1..).zip(["id", "parent", "note"]).map(|(id, name)| Column {
        id: ColumnId(id),
        name: name.to_owned(),
        source_type: "text".to_owned(),
        codec: Codec::Text,
        nullable: true,
        source_ordinal: id,
    });
    let key = if class == KEYLESS { KeySpec::Keyless } else { KeySpec::Columns(vec![ColumnId(1)]) };
    ClassSchema { name: class.to_owned(), columns: columns.collect(), key, references: Vec::new(), dropped_id_max: 0 }
}

/// The first values of a row, as a log reader encodes them.
pub(super) fn logged(values: &[Option<String>]) -> Vec<u8> {
    let mut encoder = RowEncoder::default();
    for (column, value) in schema("").columns.iter().zip(values) {
        if let Some(value) = value {
            encoder.text(column, value.as_bytes());
        }
    }
    encoder.finish()
}

pub(super) fn change(class: &str, operation: Operation) -> Entry {
    Entry::Change(Change { class: class.to_owned(), operation, cascades: true })
}

pub(super) fn transaction(xid: u64, time: i64, changes: Vec<Entry>) -> Vec<Entry> {
    let commit = Entry::Commit(Commit { position: Position(0), time: WallTime(time + AHEAD_US) });
    [vec![Entry::Begin(TransactionId::Xid(xid))], changes, vec![commit]].concat()
}

/// The server's clock is wrong by this much. Tests give corrected times.
const AHEAD_US: i64 = 5000;

pub(super) fn mark(time: i64, sequences: Option<&str>) -> Vec<Entry> {
    let (time, sequences) = (WallTime(time + AHEAD_US), sequences.map(Vec::from));
    vec![Entry::Mark(Mark { position: Position(0), time, ahead_us: AHEAD_US, error_us: 0, sequences })]
}

pub(super) fn parts(entries: &[Entry]) -> Parts<'_> {
    Box::new(entries.chunks(7).map(|entries| {
        let mut part = Vec::new();
        for entry in entries {
            entry.encode(&mut part).unwrap();
        }
        Ok(part)
    }))
}

/// For each snapshot, from number 0: its time, its visibility, its interval, and that interval's check.
pub(super) struct Intervals(pub(super) Vec<(i64, &'static str, Vec<Entry>, Option<JournalCheck>)>);

impl History for Intervals {
    fn name(&self) -> String {
        "cmdb".to_owned()
    }

    fn sequences(&self) -> Vec<u64> {
        (0..self.0.len() as u64).collect()
    }

    fn base(&self, sequence: u64) -> Result<Base, Failure> {
        let (taken, xids, ..) = self.0[usize::try_from(sequence).unwrap()];
        Ok(Base { sequence, taken: WallTime(taken), visibility: Visibility::of_xids(xids) })
    }

    fn interval(&self, sequence: u64) -> Result<StoredInterval<'_>, Failure> {
        let (.., entries, check) = &self.0[usize::try_from(sequence).unwrap()];
        Ok(StoredInterval { parts: parts(entries), check: check.clone(), complete_until: None, gap: None })
    }
}

/// A snapshot that is built from all rows, without any code of the replay.
pub(super) struct Snapshot {
    pub(super) ids: IdFunctions,
    pub(super) body: ManifestBody,
    pub(super) leaves_read: AtomicUsize,
    forms: HashMap<Hint, Form>,
    blobs: HashMap<BlobId, Vec<u8>>,
}

impl Snapshot {
    pub(super) fn new(state: &State, leaf_records_target: u32) -> Self {
        let (ids, body) = (IdFunctions::new(CipherSuite::Blake3, &IdKey::from_bytes([1; 32])), ManifestBody::default());
        let mut this = Self { ids, body, leaves_read: 0.into(), forms: HashMap::new(), blobs: HashMap::new() };
        this.add_blob("sequences", b"base".to_vec());
        let schemas: Vec<_> = state.keys().map(|class| schema(class)).collect();
        this.body.schemas = this.add_blob("schemas", serde_json::to_vec(&schemas).unwrap());
        for (schema, rows) in schemas.iter().zip(state.values()) {
            this.add_class(schema, rows, TreeParams { leaf_records_target, node_children_target: 4 });
        }
        this
    }

    pub(super) fn view(&self) -> SnapshotView<'_, Self> {
        SnapshotView::new(self, &self.ids, &self.body).unwrap()
    }

    pub(super) fn add_blob(&mut self, role: &str, content: Vec<u8>) -> BlobId {
        let id = self.ids.blob(&content);
        self.body.blobs.push(BlobEntry { role: role.to_owned(), id, bytes: content.len() as u64 });
        self.blobs.insert(id, content);
        id
    }

    fn add_part(&mut self, id: PartId, kind: ObjectKind, body: &[u8]) {
        let mut frame = vec![kind.byte()];
        put_bytes(&mut frame, body);
        self.forms.insert(id.hint(), Form { delta: false, body: Body::new(Arc::new(Frame::parse(frame).unwrap()), 0) });
    }

    fn add_node(&mut self, id: PartId, node: &Node) {
        let mut body = Vec::new();
        node.put_full(&mut body);
        self.add_part(id, ObjectKind::FullNode, &body);
    }

    fn records(&mut self, schema: &ClassSchema, rows: &[Row]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let (mut encoder, mut records) = (RecordEncoder::new(self.ids.clone(), schema), BTreeMap::new());
        for row in rows {
            encoder.begin();
            for (at, value) in row.iter().enumerate().filter_map(|(at, value)| Some((at, value.as_ref()?))) {
                encoder.text(at, value.as_bytes());
            }
            let row = encoder.finish().unwrap();
            self.blobs.extend(row.large.iter().map(|it| (it.id, row.large_bytes[it.span.clone()].to_vec())));
            let mut keys = (0..u32::MAX).map(|ordinal| keyless_key(row.digest, ordinal).to_vec());
            let key = if schema.is_keyless() {
                keys.find(|key| !records.contains_key(key)).unwrap()
            } else {
                row.key.to_vec()
            };
            assert!(records.insert(key, row.record.to_vec()).is_none());
        }
        records
    }

    fn add_class(&mut self, schema: &ClassSchema, rows: &[Row], params: TreeParams) {
        let (ids, mut cutter) = (&self.ids.clone(), Cutter::new(params.leaf_records_target));
        let records = self.records(schema, rows).into_iter();
        let mut leaves: Vec<_> = records.filter_map(|pair| cutter.push(ids.border(0, &pair.0), pair)).collect();
        leaves.extend(cutter.finish());
        let (mut scaffold, mut nodes) = (NodeBuilder::new(ids, params), Vec::new());
        let mut emit = |id, node| {
            nodes.push((id, node));
            Ok::<(), Infallible>(())
        };
        for records in leaves {
            let (mut leaf, mut body) = (Leaf::default(), Vec::new());
            for (key, record) in &records {
                leaf.push(key, ids.record(record), record);
            }
            leaf.put_full(&LeafContext::new(ids.clone(), schema), &mut BlockWriter::new(), &mut body).unwrap();
            let child =
                Child { first_key: Key::from_bytes(leaf.key(0)), id: leaf.id(ids).into(), records: leaf.len() as u64 };
            self.add_part(child.id, ObjectKind::FullLeaf, &body);
            scaffold.push_leaf(child, &mut emit).unwrap();
        }
        let top = scaffold.finish(&mut emit).unwrap();
        for (id, node) in nodes {
            self.add_node(id, &node);
        }
        self.body.classes.push(ClassEntry {
            id: ClassId([0; 16]),
            name: schema.name.clone(),
            records: rows.len() as u64,
            expected: None,
            root: class_root(ids, params, &schema.digest(ids), top),
            leaf_records_target: params.leaf_records_target,
            node_children_target: params.node_children_target,
            schema_digest: schema.digest(ids),
            top: top.map(|top| NodeRef { level: top.level, id: top.id.0 }),
            captured: true,
            reason: None,
            findings: Vec::new(),
        });
    }
}

impl PartSource for Snapshot {
    type Error = Infallible;
    type Place = Hint;

    fn places(&self, hint: Hint, _: bool) -> Result<Vec<Hint>, Infallible> {
        Ok(vec![hint])
    }

    fn form(&self, place: &Hint, inner: bool) -> Result<Option<Form>, Infallible> {
        self.leaves_read.fetch_add(usize::from(!inner), Ordering::Relaxed);
        Ok(self.forms.get(place).cloned())
    }
}

impl ObjectStore for Snapshot {
    fn blob(&self, _: &IdFunctions, blob: BlobId, _: BlobLength) -> Result<Vec<u8>, Infallible> {
        Ok(self.blobs[&blob].clone())
    }

    fn code(_: &Infallible) -> Code {
        Code::Damaged
    }
}
