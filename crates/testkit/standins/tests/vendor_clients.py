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
    products = {"atlas": atlas, "azure": azure, "elasticsearch": elasticsearch, "servicenow": servicenow}
    products[sys.argv[1]](sys.argv[2])
