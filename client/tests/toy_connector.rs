//! A connector that exists only in this test is backed up, compared, verified and restored through the client.

#![expect(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use strongroom_client::backup::{BackupRequest, backup};
use strongroom_client::observer::{Activity, Tracker};
use strongroom_client::reader::SelectedSnapshot;
use strongroom_client::restore::Destination;
use strongroom_client::restore::full::{FullRequest, FullRestore};
use strongroom_client::secret::{Passphrase, Secret};
use strongroom_client::verify::{VerifyRequest, verify};
use strongroom_client::{Client, Failure, Location, Observer, drift, init};
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, RowWriter, Source, SourceClass, SourceError,
    SourceMetadata,
};
use strongroom_connector::target::{Load, LoadPlan, RecordFeed, RestoreOptions, Target};
use strongroom_connector::{ConnectOptions, Connector, Registry};
use strongroom_core::digest::CipherSuite;
use strongroom_core::record::{Cells, ClassSchema, Codec, Column, ColumnId, DynamicValue, KeySpec};
use strongroom_host::Machine;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::rng::SystemEntropy;

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

/// Key-value stores in memory, by URL.
#[derive(Clone, Default)]
struct Toy(Arc<Mutex<BTreeMap<String, Pairs>>>);

impl Connector for Toy {
    fn engine(&self) -> &'static str {
        "toy"
    }

    fn url_form(&self) -> &'static str {
        "toy:NAME"
    }

    fn accepts(&self, url: &str) -> bool {
        url.starts_with("toy:")
    }

    fn source(&self, url: &str, _: &ConnectOptions) -> Result<Box<dyn Source>, SourceError> {
        Ok(Box::new(View::of(self.0.lock().unwrap().get(url).cloned().unwrap_or_default())))
    }

    fn target(&self, url: &str, _: &ConnectOptions) -> Result<Box<dyn Target>, SourceError> {
        Ok(Box::new(Staging { toy: self.clone(), url: url.to_owned(), pairs: Arc::default() }))
    }
}

/// A copy of one store.
#[derive(Clone)]
struct View {
    metadata: SourceMetadata,
    classes: [SourceClass; 1],
    pairs: Pairs,
}

impl View {
    fn of(pairs: Pairs) -> Self {
        let column = |(id, name): (u32, &str)| Column {
            id: ColumnId(id),
            name: name.into(),
            source_type: "text".into(),
            codec: Codec::Dynamic,
            nullable: false,
            source_ordinal: id,
        };
        let schema = ClassSchema {
            name: "pairs".into(),
            columns: [(1, "key"), (2, "value")].map(column).into(),
            key: KeySpec::Columns(vec![ColumnId(1)]),
            references: Vec::new(),
            dropped_id_max: 0,
        };
        let class =
            SourceClass { schema, parts: 1, records_estimate: pairs.len() as u64, bytes_estimate: 0, skipped: None };
        Self { metadata: SourceMetadata { engine: "toy".into(), ..SourceMetadata::default() }, classes: [class], pairs }
    }
}

impl Source for View {
    fn open(&self, _: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        Ok(Box::new(self.clone()))
    }
}

impl ConsistentView for View {
    fn facts(&self) -> &SourceMetadata {
        &self.metadata
    }

    fn classes(&self) -> &[SourceClass] {
        &self.classes
    }

    fn read(&self, _: usize, _: usize, _: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        for (key, value) in &self.pairs {
            rows.begin();
            rows.dynamic(0, DynamicValue::Text(key));
            rows.dynamic(1, DynamicValue::Text(value));
            rows.end()?;
        }
        Ok(PartRead { captured: rows.rows(), ..PartRead::default() })
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(Vec::new())
    }
}

/// A restore that is not visible under its URL yet.
#[derive(Clone)]
struct Staging {
    toy: Toy,
    url: String,
    pairs: Arc<Mutex<Pairs>>,
}

impl Target for Staging {
    fn plan(&self, _: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
        Ok(Vec::new())
    }

    fn begin(&self, _: &LoadPlan<'_>) -> Result<Box<dyn Load>, SourceError> {
        Ok(Box::new(self.clone()))
    }
}

impl Load for Staging {
    fn load(&self, _: usize, _: &ClassSchema, feed: &mut RecordFeed<'_>) -> Result<u64, SourceError> {
        feed(&mut |record| {
            let mut cells = Cells::new(record.record);
            // The first byte of a dynamic value is its storage class.
            let mut next = || cells.next_cell().unwrap().unwrap().bytes.split_first().unwrap().1.to_vec();
            self.pairs.lock().unwrap().insert(next(), next());
            Ok(())
        })
    }

    fn as_source(&self) -> Result<Box<dyn Source>, SourceError> {
        Ok(Box::new(View::of(self.pairs.lock().unwrap().clone())))
    }

    fn publish(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        self.toy.0.lock().unwrap().insert(self.url.clone(), self.pairs.lock().unwrap().clone());
        Ok(Vec::new())
    }

    fn abandon(self: Box<Self>) -> Result<(), SourceError> {
        Ok(())
    }
}

/// A caller without a display and without a passphrase.
struct Silent;

impl Observer for Silent {
    fn warning(&self, _: &str) {}

    fn notice(&self, _: &str) {}

    fn begin(&self, _: Activity) -> Box<dyn Tracker> {
        Box::new(Self)
    }
}

impl Tracker for Silent {
    fn findings(&self, _: &[Finding]) {}
}

impl Passphrase for Silent {
    fn given(&self) -> Result<Option<Secret>, Failure> {
        Ok(None)
    }

    fn required(&self) -> Result<Secret, Failure> {
        Ok(Secret::default())
    }

    fn chosen(&self) -> Result<Option<Secret>, Failure> {
        Ok(None)
    }
}

#[test]
fn a_toy_connector_is_backed_up_and_restored() {
    let (toy, directory) = (Toy::default(), tempfile::tempdir().unwrap());
    let pairs: Pairs = (0..500).map(|n| (format!("host-{n}").into(), format!("rack {}", n % 7).into())).collect();
    toy.0.lock().unwrap().insert("toy:hosts".into(), pairs.clone());
    let location = Location { room: Some(directory.path().join("room")), ..Location::default() };
    let machine = Machine { clock: Arc::new(SystemClock), entropy: Arc::new(SystemEntropy) };
    let mut client = Client::new(location, machine, Arc::new(Silent), Arc::new(Silent));
    client.connectors = Arc::new(Registry::default().with(toy.clone()));

    init::create_room(&client, "local", None, CipherSuite::Blake3).unwrap();
    let taken = backup(&client, &BackupRequest { source: "toy:hosts", ..BackupRequest::default() }).unwrap();
    assert_eq!((taken.source.as_str(), taken.totals.records, taken.protected), ("hosts", 500, true));
    assert!(verify(&client, &VerifyRequest { read_data: true, ..VerifyRequest::default() }).unwrap().ok);

    toy.0.lock().unwrap().get_mut("toy:hosts").unwrap().pop_first();
    assert_eq!(drift::drift(&client, "hosts", None).unwrap().totals.removed, Some(1));

    let to = Destination {
        url: "toy:restored",
        password_file: None,
        password: None,
        role: None,
        environment: None,
        may_cross_environments: false,
    };
    let request = FullRequest {
        to,
        replace: false,
        loaders: None,
        options: RestoreOptions::default(),
        masking: None,
        ignores_app_version: false,
    };
    let snapshot = SelectedSnapshot::open(&client, "hosts@latest").unwrap();
    let restored = FullRestore::prepare(&client, snapshot, request).unwrap().run().unwrap();
    assert!(restored.outcome.verdict.is_equal());
    assert_eq!(toy.0.lock().unwrap().get("toy:restored"), Some(&pairs));
}
