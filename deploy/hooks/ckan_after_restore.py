"""Strongroom's after_restore hook for CKAN: reindexes the datasets that a restore changed, and orders their resources.

Run it with the Python of CKAN's virtual environment. It reads the hook's JSON document from standard input.
"""

import argparse
import json
import sys
from importlib import import_module
from itertools import count
from pathlib import Path
from typing import Any
from urllib.parse import unquote

# For each table, the query that finds the datasets whose index entries contain one of its records.
# A query of PARTS returns a row for every record that exists.
PARTS = {
    "resource": "SELECT package_id FROM resource WHERE id = :id",
    "package_extra": "SELECT package_id FROM package_extra WHERE id = :id",
    "package_tag": "SELECT package_id FROM package_tag WHERE id = :id",
    "member": "SELECT CASE table_name WHEN 'package' THEN table_id END FROM member WHERE id = :id",
    "package_relationship": """SELECT unnest(ARRAY[subject_package_id, object_package_id])
        FROM package_relationship WHERE id = :id""",
}
SHARED = {
    "group": """SELECT id FROM package WHERE owner_org = :id
        UNION SELECT table_id FROM member WHERE group_id = :id AND table_name = 'package'""",
    "tag": "SELECT package_id FROM package_tag WHERE tag_id = :id",
    "vocabulary": "SELECT package_id FROM package_tag JOIN tag ON tag.id = tag_id WHERE vocabulary_id = :id",
}


def select(query: str, **parameters: str) -> set[str]:
    session = import_module("ckan.model").Session
    return {row[0] for row in session.execute(import_module("sqlalchemy").text(query), parameters)}


def table_and_key(record: dict[str, Any]) -> tuple[str, str]:
    return record["class"].rpartition(".")[2].strip('"'), unquote(record["key"] or "")


def renumber_resources(records: list[dict[str, Any]]) -> None:
    """CKAN gives a deleted resource's position to the next one. Moves the other resources around the restored ones.

    The restored rows stay as they are, so that an undo finds no conflict.
    """
    model = import_module("ckan.model")
    restored = {key for table, key in map(table_and_key, records) if table == "resource"}
    active = model.Session.query(model.Resource).filter(model.Resource.state != "deleted")
    for dataset in {it for key in restored for it in select(PARTS["resource"], id=key)}:
        resources = active.filter_by(package_id=dataset).order_by("position", "created").with_for_update().all()
        taken = {it.position for it in resources if it.id in restored}
        free = (position for position in count() if position not in taken)
        for resource in resources:
            if resource.id not in restored:
                resource.position = next(free)
        model.Session.commit()


def changed_datasets(records: list[dict[str, Any]], existing: set[str]) -> set[str]:
    """The ids of the datasets whose index entries may be out of date, including datasets that no longer exist."""
    datasets: set[str] = set()
    needs_all = False
    for record in records:
        table, key = table_and_key(record)
        if table == "package":
            datasets.add(key)
        elif query := PARTS.get(table) or SHARED.get(table):
            found = select(query, id=key)
            datasets |= found & existing
            # After a part has been deleted, nothing shows which dataset it belonged to.
            needs_all |= table in PARTS and not found
    return datasets | existing if needs_all else datasets


def reindex(document: dict[str, Any]) -> None:
    """Updates the index. A dataset that CKAN cannot index does not stop the others."""
    search = import_module("ckan.lib.search")
    existing = select("SELECT id FROM package")
    datasets = existing if document["kind"] == "full" else changed_datasets(document["records"], existing)
    search.commit()  # Fails once, instead of once for each dataset, if Solr is unavailable.
    if document["kind"] == "full":
        search.clear_all()
    for dataset in datasets - existing:
        search.clear(dataset)
    failures = []
    for dataset in sorted(datasets & existing):
        try:
            search.rebuild(package_ids=[dataset], defer_commit=True)
        except Exception as error:
            import_module("ckan.model").Session.rollback()
            failures.append(f"{dataset}: {error!r}")
    search.commit()
    if failures:
        raise RuntimeError(f"{len(failures)} of {len(datasets)} datasets were not indexed. The first is {failures[0]}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("config", type=Path, help="the path of ckan.ini")
    config = parser.parse_args().config
    if not config.is_file():
        parser.error(f"{config} is not a file: give the path of ckan.ini")
    try:
        received = json.load(sys.stdin)
        document = {"kind": received["kind"], "records": received["records"]}
    except (ValueError, KeyError, TypeError) as error:
        parser.error(f"standard input is not the JSON document of an after_restore hook: {error}")
    try:
        middleware = import_module("ckan.config.middleware")
    except ImportError as error:
        parser.error(f"{error}: run this hook with the Python of CKAN's virtual environment")
    try:
        application = middleware.make_app(import_module("ckan.cli").load_config(str(config)))
        with application._wsgi_app.test_request_context():
            renumber_resources(document["records"])
            reindex(document)
    except Exception as error:
        sys.exit(f"CKAN's search index is not up to date: {error}")


if __name__ == "__main__":
    main()
