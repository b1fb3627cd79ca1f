//! The kinds of records: their classes, endpoints and columns.

use strongroom_api::store::Identity;

/// The column that holds the members which have no column of their own.
pub(crate) const OTHER: &str = "other";
/// The column with the class of the object that `otype` and `oid` name, if snapshots have that class.
pub(crate) const OBJECT_CLASS: &str = "object_class";
/// The column with `CLASS:ID` of an object, in its own record and in those attached to it. The profile joins them by it.
pub(crate) const OBJECT: &str = "object";

/// A kind of record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    User,
    Group,
    Template,
    Field,
    DataSource,
    Schema,
    Table,
    Column,
    Folder,
    Document,
    Term,
    Policy,
    Domain,
    Dataflow,
    Lineage,
    Value,
    Member,
    Flag,
    Tagging,
    Tag,
}

/// Column names, separated by spaces.
#[derive(Clone, Copy, Default)]
pub(crate) struct Names(&'static str);

impl Names {
    pub(crate) fn all(self) -> impl Iterator<Item = &'static str> {
        self.0.split_whitespace()
    }

    pub(crate) fn contains(self, name: &str) -> bool {
        self.all().any(|it| it == name)
    }
}

/// The columns that hold a JSON list. An empty list clears them.
pub(crate) const LISTS: Names =
    Names("nav_link_folder_ids glossary_ids allowed_otypes options partition_columns paths");

/// Whether a column holds plain text. All others hold JSON.
pub(crate) fn is_text(column: &str) -> bool {
    let names = "title description name key sql content uri db_username email url tag otype object_class external_id \
                 object flag_reason name_singular name_plural partition_definition";
    Names(names).contains(column) || ["_comment", "_name", "_type", "_text"].iter().any(|it| column.ends_with(it))
}

impl Kind {
    /// All kinds, in the order in which a restore writes them. A tag is created by its first assignment.
    pub(crate) const ALL: [Self; 20] = [
        Self::User,
        Self::Group,
        Self::Template,
        Self::Field,
        Self::DataSource,
        Self::Schema,
        Self::Table,
        Self::Column,
        Self::Folder,
        Self::Document,
        Self::Term,
        Self::Policy,
        Self::Domain,
        Self::Dataflow,
        Self::Lineage,
        Self::Value,
        Self::Member,
        Self::Flag,
        Self::Tagging,
        Self::Tag,
    ];

    /// The kinds whose records belong to the object that their `otype` and `oid` name.
    pub(crate) const ATTACHED: [Self; 4] = [Self::Value, Self::Member, Self::Flag, Self::Tagging];

    pub(crate) fn of_class(class: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.class() == class)
    }

    /// The kinds that an `otype` can mean. Documents and terms share one type, and one sequence of ids.
    pub(crate) fn of_otype(otype: &str) -> &'static [Self] {
        match otype {
            "user" => &[Self::User],
            "groupprofile" => &[Self::Group],
            "data" => &[Self::DataSource],
            "schema" => &[Self::Schema],
            "table" => &[Self::Table],
            "attribute" | "column" => &[Self::Column],
            "glossary_v3" | "folder" => &[Self::Folder],
            "glossary_term" | "document" => &[Self::Document, Self::Term],
            "business_policy" => &[Self::Policy],
            "domain" => &[Self::Domain],
            "dataflow" => &[Self::Dataflow],
            _ => &[],
        }
    }

    pub(crate) const fn class(self) -> &'static str {
        self.names().0
    }

    /// The endpoint, with its final slash.
    pub(crate) fn path(self) -> String {
        format!("integration/{}/", self.names().1)
    }

    const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::User => ("user", "v2/user"),
            Self::Group => ("group", "v1/group"),
            Self::Template => ("template", "v1/custom_template"),
            Self::Field => ("custom_field", "v2/custom_field"),
            Self::DataSource => ("datasource", "v2/datasource"),
            Self::Schema => ("schema", "v2/schema"),
            Self::Table => ("table", "v2/table"),
            Self::Column => ("column", "v2/column"),
            Self::Folder => ("folder", "v2/folder"),
            Self::Document => ("document", "v2/document"),
            Self::Term => ("term", "v2/term"),
            Self::Policy => ("policy", "v1/business_policies"),
            Self::Domain => ("domain", "v2/domain"),
            Self::Dataflow => ("dataflow", "v2/dataflow"),
            Self::Lineage => ("lineage_path", "v2/dataflow"),
            Self::Value => ("custom_field_value", "v2/custom_field_value"),
            Self::Member => ("domain_member", "v2/domain/membership"),
            Self::Flag => ("flag", "flag"),
            Self::Tagging => ("tag_assignment", "tag"),
            Self::Tag => ("tag", "tag"),
        }
    }

    pub(crate) const fn is_relational(self) -> bool {
        matches!(self, Self::Schema | Self::Table | Self::Column)
    }

    /// Whether it is never written, and captured only so that references to it can be mapped.
    pub(crate) const fn is_read_only(self) -> bool {
        matches!(self, Self::User | Self::Group | Self::Template)
    }

    /// Whether Alation may go on listing what was attached to a deleted object.
    pub(crate) const fn is_deleted_softly(self) -> bool {
        matches!(self, Self::Folder | Self::Document | Self::Term | Self::Policy | Self::Domain | Self::Dataflow)
    }

    pub(crate) const fn takes_attachments(self) -> bool {
        matches!(self, Self::DataSource) || self.is_relational() || self.is_deleted_softly()
    }

    /// Why a restore does not delete such records.
    pub(crate) const fn undeletable(self) -> Option<&'static str> {
        match self {
            Self::DataSource => Some("no snapshot has all that Alation deletes with a data source"),
            Self::Value | Self::Flag | Self::Tagging => None,
            _ if self.is_deleted_softly() => None,
            _ => Some("Alation's API can't delete it"),
        }
    }

    pub(crate) const fn key(self) -> Names {
        Names(match self {
            Self::Group => "profile_id",
            Self::Lineage => "path",
            Self::Value => "otype oid field_id",
            Self::Member => "domain_id otype oid",
            Self::Tagging => "tag otype oid",
            Self::Tag => "name",
            _ => "id",
        })
    }

    /// The columns that a restore changes.
    pub(crate) const fn curated(self) -> Names {
        Names(match self {
            Self::DataSource | Self::Policy => "title description",
            Self::Schema => "title description db_comment",
            Self::Table => "title description table_comment",
            Self::Column => "title description column_comment",
            Self::Folder => "title description template_id parent_folder_id",
            Self::Document => "title description template_id parent_folder_id parent_document_id nav_link_folder_ids",
            Self::Term => "title description template_id glossary_ids",
            Self::Domain => "title description parent_id",
            Self::Dataflow => "title description content group_name paths",
            Self::Value => "value",
            Self::Member => "exclude recursive",
            Self::Flag => "flag_reason",
            Self::Tag => "description",
            _ => "",
        })
    }

    /// The columns that the API sets only when it creates an object. A later difference can't be restored.
    pub(crate) const fn fixed(self) -> Names {
        Names(match self {
            Self::Field => {
                "field_type name_singular name_plural tooltip_text options allow_multiple allowed_otypes backref_name \
                 backref_tooltip_text"
            }
            Self::Schema | Self::Table | Self::Column => "key",
            Self::Folder | Self::Document => "document_hub_id",
            Self::Dataflow => "external_id",
            Self::Flag => "flag_type otype oid",
            _ => "",
        })
    }

    /// The columns that describe the catalogued database or the access to it. A restore sets them only in a new object.
    pub(crate) const fn technical(self) -> Names {
        Names(match self {
            Self::DataSource => "connector_id uri db_username private is_hidden",
            Self::Table => "table_type sql base_table_key partition_definition partition_columns",
            Self::Column => "column_type nullable position index",
            _ => "",
        })
    }

    /// The columns that are never sent, but that plans need for names and references.
    pub(crate) const fn descriptive(self) -> Names {
        Names(match self {
            Self::User | Self::Group => "display_name email",
            Self::Template => "title",
            Self::Field => "builtin_name",
            Self::Schema => "name ds_id",
            Self::Table => "name schema_id",
            Self::Column => "name table_id",
            Self::Value | Self::Member | Self::Flag | Self::Tagging => OBJECT_CLASS,
            _ => "",
        })
    }

    /// The columns that the server sets, besides [`OTHER`]. `custom_fields` repeats the records of [`Self::Value`].
    pub(crate) const fn server_owned(self) -> Names {
        Names(match self {
            Self::Schema | Self::Table | Self::Column => "custom_fields",
            Self::Folder | Self::Document | Self::Term => "custom_fields ts_created ts_updated",
            Self::Policy => "stewards ts_created",
            Self::Value => "ts_updated",
            Self::Flag => "user ts_created ts_updated",
            Self::Tag => "id",
            _ => "",
        })
    }

    /// All columns but [`OBJECT`] and [`OTHER`].
    pub(crate) fn columns(self) -> impl Iterator<Item = &'static str> {
        [self.key(), self.descriptive(), self.fixed(), self.curated(), self.technical(), self.server_owned()]
            .into_iter()
            .flat_map(Names::all)
    }

    /// How a record is recognised under another id.
    pub(crate) const fn identity(self) -> Option<Identity> {
        let (columns, immutable): (&[&str], _) = match self {
            Self::User => (&["email"], None),
            Self::Group => (&["display_name"], None),
            Self::Template | Self::DataSource => (&["title"], None),
            Self::Field => (&["name_singular", "field_type"], Some("field_type")),
            Self::Schema | Self::Table | Self::Column => (&["key"], Some("key")),
            Self::Folder => (&["title", "document_hub_id", "parent_folder_id"], Some("ts_created")),
            Self::Document => {
                (&["title", "document_hub_id", "parent_folder_id", "parent_document_id"], Some("ts_created"))
            }
            Self::Term | Self::Policy => (&["title"], Some("ts_created")),
            Self::Domain => (&["title", "parent_id"], None),
            Self::Dataflow => (&["external_id"], Some("external_id")),
            Self::Flag => (&["flag_type", "otype", "oid"], Some("ts_created")),
            Self::Lineage | Self::Value | Self::Member | Self::Tagging | Self::Tag => return None,
        };
        Some(Identity { columns, immutable })
    }
}
