"""Uses a stand-in through its vendor's own client: vendor_clients.py PRODUCT URL."""

import copy
import functools
import os
import sys


def raises(error, call):
    try:
        call()
    except error:
        return True
    return False


def alation(url):
    import allie_sdk as allie
    from requests import HTTPError

    allie.methods.job.sleep = lambda _: None
    assert raises(HTTPError, lambda: allie.Alation(url, 1, "wrong"))
    assert allie.Alation(url, client_id="backup", client_secret="secret").user.get_users()[0].display_name == "ann"
    client = allie.Alation(url, 1, "refresh")
    assert client.authentication.validate_refresh_token().token_expires_at
    control = functools.partial(client.rdbms.post, "/_standin")
    control({"seed": 30, "page_cap": 7, "job_polls": 1})

    source = allie.OCFDatasourcePostItem(connector_id=1, title="Lake", db_username="u", uri="mysql://db")
    assert client.datasource.create_ocf_datasource(source).id == 2
    client.datasource.update_ocf_datasource(2, allie.OCFDatasourcePutItem(title="Pond"))
    assert [it.title for it in client.datasource.get_ocf_datasources()] == ["Warehouse", "Pond"]
    assert client.datasource.get_native_datasources() == []
    rdbms = client.rdbms
    assert [it.id for it in rdbms.get_columns(allie.ColumnParams(id__gt={9}, order_by="id"))] == list(range(10, 31))
    assert rdbms.post_schemas(2, [allie.SchemaItem(key="2.s")])[0].result[0].mapping[0].id == rdbms.get_schemas()[0].id
    result = rdbms.post_tables(2, [allie.TableItem(key=it) for it in ("2.s.t", "2.missing.t")])[0].result[0]
    assert (len(result.mapping), len(result.errors)) == (1, 1)
    for naming in ("job_id", "job_name", "job", "task", None):
        control({"job_naming": naming})
        rdbms.patch_columns(1, [allie.ColumnPatchItem(id=1, title=str(naming))])
        assert rdbms.get_columns(allie.ColumnParams(id={1, 2}))[0].title == str(naming)
    alation_documents(allie, client)
    alation_annotations(allie, client)


def alation_documents(allie, client):
    folders, documents = client.document_hub_folder, client.document
    job = folders.create_document_hub_folders([allie.DocumentHubFolderPostItem(title="F", document_hub_id=2)])[0]
    folder = job.result.created_folders[0].id
    job = documents.create_documents([allie.DocumentPostItem(title="D", document_hub_id=2, parent_folder_id=folder)])[0]
    documents.update_documents([allie.DocumentPutItem(id=job.result.created_terms[0].id, title="E")])
    documents.delete_documents(documents.get_documents(allie.DocumentParams(parent_folder_id=folder)))
    assert [it.title for it in documents.get_documents(allie.DocumentParams(deleted=True))] == ["E"]
    deleted = folders.delete_document_hub_folders(folders.get_document_hub_folders()[1:])
    assert deleted.result.deleted_folder_ids == [folder]
    terms, policies = client.glossary_term, client.business_policy
    terms.post_glossary_terms([allie.GlossaryTermItem(title="Cost")])
    assert terms.delete_glossary_terms(terms.get_glossary_terms()).result.deleted_term_count == 2
    policies.delete_business_policies(policies.get_business_policies())
    policies.create_business_policies([allie.BusinessPolicyPostItem(title="P")])
    policies.update_business_policies([allie.BusinessPolicyPutItem(id=2, title="Q")])
    assert [it.title for it in policies.get_business_policies()] == ["Q"]
    assert client.custom_template.get_custom_templates()[0].title == "Term"
    assert client.group.get_groups()[0].profile_id == 7


def alation_annotations(allie, client):
    fields, domains, tags, flags = client.custom_field, client.domain, client.tag, client.trust_checks
    job = fields.post_custom_fields([allie.CustomFieldItem(field_type="RICH_TEXT", name_singular="Note")])[0]
    field = fields.get_custom_fields()[-1].id
    assert job.result[0].data.field_ids == [field]
    text = allie.CustomFieldStringValueItem(value="x")
    value = allie.CustomFieldValueItem(field_id=field, otype="table", oid=2, value=text)
    assert [it.status for it in fields.put_custom_field_values([value])] == ["successful"] * 2
    assert fields.get_custom_field_values(allie.CustomFieldValueParams(field_id={field}))[0].value.value == "x"
    domain = domains.create_domains([allie.DomainItem(title="Risk")]).result[0]
    assert domains.move_domain(domain.id, allie.DomainMoveItem(parent_id=1)).result.parent_id == 1
    domains.assign_objects_to_domain(allie.DomainMembership(id=domain.id, oid=list(range(1, 10)), otype="attribute"))
    rules = allie.DomainMembershipRuleRequest(domain_ids=[domain.id], exclude=False)
    assert len(domains.get_domain_membership_rules(rules)) == 9
    assert domains.delete_domains([domain])[0].status == "successful" and len(domains.get_domains()) == 2
    tags.update_tag(tags.add_tag_to_object("a", allie.TagObjectItem(oid=2, otype="table")).id, allie.TagItem(name="b"))
    assert tags.get_objects_tagged_with_specific_tag("b")[0].subject.id == 2
    tags.remove_tag_from_object("b", "table", 2)
    assert [it.number_of_objects_tagged for it in tags.get_tags()] == [2, 0]
    flag = flags.post_trust_check(
        allie.TrustCheckFlagItem("WARNING", "Old", flags.get_trust_checks()[0].subject)
    ).result
    assert flags.put_trust_check(flag).status == flags.delete_trust_check(flag).status == "successful"
    lineage = client.dataflow.get_dataflows()
    client.dataflow.delete_dataflows([1], allie.DataflowParams(keyField="id"))
    client.dataflow.create_or_replace_dataflows(lineage)
    client.dataflow.update_dataflows([allie.DataflowPatchItem(id=2, title="Copy")])
    found = client.dataflow.get_dataflows()
    assert (found.dataflow_objects[0].title, found.paths) == ("Copy", lineage.paths)


def atlas(url):
    from apache_atlas.client.base_client import AtlasClient
    from apache_atlas.exceptions import AtlasServiceException
    from apache_atlas.model.instance import AtlasEntityWithExtInfo
    from apache_atlas.model.misc import SearchFilter
    from apache_atlas.model.typedef import AtlasTypesDef

    client = AtlasClient(url, ("backup", "secret"))
    client.typedef.create_atlas_typedefs(AtlasTypesDef({"entityDefs": [{"name": "host", "superTypes": []}]}))
    assert [it.name for it in client.typedef.get_all_typedefs(SearchFilter()).entityDefs] == ["host"]
    entity = {"guid": "g1", "typeName": "host", "attributes": {"qualifiedName": "a@b", "name": "a"}}
    client.entity.create_entity(AtlasEntityWithExtInfo({"entity": entity}))
    # This release's set_labels_by_guid fails before it sends anything.
    set_labels = copy.copy(client.entity.SET_LABELS)
    set_labels.path %= "g1"
    client.call_api(set_labels, None, None, ["gold"])
    assert client.entity.get_entity_by_guid("g1").entity.labels == ["gold"]
    assert client.entity.get_entities_by_guids(["g1"]).entities[0].attributes["name"] == "a"
    assert client.entity.get_entity_by_attribute("host", {"qualifiedName": "a@b"}).entity.guid == "g1"
    client.entity.delete_entity_by_guid("g1")
    assert client.admin.get_metrics().entity["entityDeleted"] == {"host": 1}
    client.entity.purge_entities_by_guids(["g1"])
    assert raises(AtlasServiceException, lambda: client.entity.get_entity_by_guid("g1"))


def azure(url):
    from azure.core.exceptions import ClientAuthenticationError, HttpResponseError, ResourceNotFoundError
    from azure.identity import ClientSecretCredential
    from azure.keyvault.keys import KeyClient
    from azure.keyvault.keys.crypto import CryptographyClient, KeyWrapAlgorithm

    def connect(secret):
        # Instance discovery would contact the public authority.
        login = ClientSecretCredential("tenant", "backup", secret, authority=url, disable_instance_discovery=True)
        return KeyClient(url, login, verify_challenge_resource=False)

    client, algorithm = connect("secret"), KeyWrapAlgorithm.rsa_oaep_256
    first = client.create_rsa_key("backup")
    # The client wraps by itself with the public key, so the stand-in's RSA-OAEP is checked against another one.
    wrapped = CryptographyClient.from_jwk(first.key).wrap_key(algorithm, b"\0secret").encrypted_key
    second = client.rotate_key("backup")
    assert client.get_key("backup").id == second.id != first.id
    old, new = (client.get_cryptography_client("backup", key_version=it.properties.version) for it in (first, second))
    assert old.unwrap_key(algorithm, wrapped).key == b"\0secret"
    assert raises(HttpResponseError, lambda: new.unwrap_key(algorithm, wrapped))
    assert raises(ResourceNotFoundError, lambda: client.get_key("other"))
    assert raises(ClientAuthenticationError, lambda: connect("wrong").get_key("backup"))


def elasticsearch(url):
    from elasticsearch import AuthenticationException, Elasticsearch, NotFoundError

    connect = functools.partial(Elasticsearch, url, ca_certs=os.environ["REQUESTS_CA_BUNDLE"])
    client = connect(basic_auth=("backup", "secret"))
    client.indices.create(index="items", settings={"number_of_shards": 2})
    operations = [line for number in range(25) for line in ({"index": {"_id": str(number)}}, {"n": number})]
    assert not client.bulk(index="items", operations=operations)["errors"]
    client.indices.refresh(index="items")
    client.indices.update_aliases(actions=[{"add": {"index": "items", "alias": "current"}}])
    assert connect(api_key="a2V5").count(index="current")["count"] == 25
    point, found = client.open_point_in_time(index="items", keep_alive="1m")["id"], []
    for part in range(2):
        after = None
        query = {"pit": {"id": point}, "slice": {"id": part, "max": 2}, "sort": [{"_shard_doc": "asc"}], "size": 4}
        while hits := client.search(**query, search_after=after)["hits"]["hits"]:
            found += [hit["_source"]["n"] for hit in hits]
            after = hits[-1]["sort"]
    assert sorted(found) == list(range(25))
    assert client.close_point_in_time(id=point)["succeeded"]
    client.indices.put_index_template(name="logs", index_patterns=["logs-*"])
    assert client.indices.get_index_template()["index_templates"][0]["name"] == "logs"
    assert raises(NotFoundError, lambda: client.indices.get(index="other"))
    assert raises(AuthenticationException, connect().info)


def servicenow(url):
    from pysnc import ServiceNowClient
    from pysnc.exceptions import AuthenticationException

    client = ServiceNowClient(url, ("backup", "secret"))
    for number in range(7):
        new = client.GlideRecord("cmdb_ci_server")
        new.initialize()
        new.set_value("name", f"server-{number}")
        sys_id = new.insert()
    listed = client.GlideRecord("cmdb_ci", batch_size=3)
    listed.add_query("name", "!=", "server-0")
    listed.order_by("sys_id")
    listed.query()
    assert sorted(row.get_value("name") for row in listed) == [f"server-{number}" for number in range(1, 7)]
    row = client.GlideRecord("cmdb_ci_server")
    assert row.get(sys_id)
    row.os = "BSD"
    row.update()
    assert row.get(sys_id) and (row.get_value("os"), row.get_value("sys_mod_count")) == ("BSD", "1")
    assert row.delete() and not client.GlideRecord("cmdb_ci").get(sys_id)
    assert raises(AuthenticationException, ServiceNowClient(url, ("backup", "wrong")).GlideRecord("cmdb_ci").query)


if __name__ == "__main__":
    products = {
        "alation": alation,
        "atlas": atlas,
        "azure": azure,
        "elasticsearch": elasticsearch,
        "servicenow": servicenow,
    }
    products[sys.argv[1]](sys.argv[2])
