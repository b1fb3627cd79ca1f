//! The names of facets, fields and relationships that public client programs request. No API that lists them is known.

pub(crate) const ID: &str = "id";
/// The key of a relationship: its two ends, its type and its direction.
pub(crate) const LINK_KEY: [&str; 4] = [MAIN_ID, RELATED_ID, LINK_TYPE, DIRECTION];
pub(crate) const MAIN_ID: &str = "mainId";
pub(crate) const RELATED_ID: &str = "relatedId";
pub(crate) const LINK_TYPE: &str = "relTypeId";
pub(crate) const DIRECTION: &str = "relDirection";

/// Separates the two facets in the name of a relationship class.
pub(crate) const BY: &str = "_X_";

/// The facets that are searched by default.
pub(crate) const MAIN: [&str; 8] =
    ["ATTRIBUTE", "BUSINESS_AREA", "DATAQUALITY", "DATASET", "GLOSSARY", "PEOPLE", "SYSTEM", "SYSTEM_INTERFACE"];

/// The facets that are known only as related ones. Their fields are stored with each relationship.
pub(crate) const EMBEDDED: [&str; 2] = ["FIELD", "ROLE"];

/// Fields that many facets have. They are tried on all.
pub(crate) fn common_fields() -> impl Iterator<Item = &'static str> {
    "refNumber name description definition type parentId parentName lifecycle axonStatus accessControl segments \
     segmentsName createdBy createdById createdDate lastUpdatedDate"
        .split(' ')
}

/// The further fields of a facet.
pub(crate) fn own_fields(facet: &str) -> impl Iterator<Item = &'static str> + use<> {
    let fields = match facet {
        "ATTRIBUTE" => {
            "confidenceScore dataSetId dataSetName dbFormat dbName discoveryReviewStatus editability editabilityRole \
             glossaryId glossaryName mandatory origination systemId systemName"
        }
        "BUSINESS_AREA" => "level",
        "DATAQUALITY" => {
            "amberTarget attributeId attributeName automation criticality frequency greenTarget measured measuredInId \
             measuredInName measuringMethod measuringMethodDesc population reportMonth reportStatus result technicalDesc"
        }
        "DATASET" => {
            "ciUsage collectionCategoryNames collectionIds collectionNames datasetPublishStatus dqAmberTarget \
             dqGreenTarget dqScore glossaryId glossaryName lastApprovedDate systemId systemName"
        }
        "FIELD" => "objectId",
        "GLOSSARY" => {
            "alias arating businessLogic ciarating crating examples format formatType irating kde lastApprovedDate \
             lastUpdateUser lastUpdateUserId ldm level parentType securityClassification"
        }
        "PEOPLE" => {
            "email employeeType firstName fullName function internalMailCode lanID lastLogon lastName mobileTelephone \
             officeLocation officeTelephone orgUnitId orgUnitName orgUnitRef profileId profileName"
        }
        "ROLE" => "dateAccepted peopleId roleAccepted roleId roleName roleTypeId roleTypeName",
        "SYSTEM" => "arating assetId ciarating classification crating external irating lastApprovedDate longName Url",
        "SYSTEM_INTERFACE" => {
            "assetId automation classification frequency sourceId sourceName synchronisation targetId targetName \
             transferformat transfermethod"
        }
        _ => "",
    };
    fields.split_whitespace()
}

/// Whether Axon is known to relate two facets. A server may reject any other pair in any way.
pub(crate) fn are_related(main: &str, related: &str) -> bool {
    match main {
        "ATTRIBUTE" => matches!(related, "ATTRIBUTE" | "DATAQUALITY" | "FIELD" | "GLOSSARY" | "ROLE"),
        "BUSINESS_AREA" => matches!(related, "BUSINESS_AREA" | "GLOSSARY" | "ROLE" | "SYSTEM"),
        "DATAQUALITY" | "SYSTEM_INTERFACE" => related == "ROLE",
        "DATASET" => matches!(related, "ATTRIBUTE" | "ROLE"),
        "GLOSSARY" => matches!(related, "GLOSSARY" | "ROLE"),
        "SYSTEM" => matches!(related, "DATASET" | "ROLE" | "SYSTEM_INTERFACE"),
        _ => false,
    }
}
