"""Apache Airflow provider for Strongroom: a thin layer over `strongroom --json`."""

from typing import Any

# The keys of a connection's `extra`, with their labels in Airflow's connection form.
CONNECTION_FIELDS = {
    "room": "Room directory",
    "endpoint": "Coordinator addresses",
    "identity": "Operator identity directory",
    "timeout": "Cluster timeout",
    "key": "Key file or key provider URL",
    "passphrase_file": "Passphrase file",
    "reader_site": "Site or country of the workers",
}

# Airflow's standard connection fields. Strongroom uses none of them.
UNUSED_CONNECTION_FIELDS = ("host", "port", "login", "password", "schema")


def get_provider_info() -> dict[str, Any]:
    """Describes the provider to Airflow, which finds this function through an entry point."""
    return {
        "package-name": "airflow-provider-strongroom",
        "name": "Strongroom",
        "description": "Back up, verify and drill CMDBs with Strongroom.",
        "hooks": [{"integration-name": "Strongroom", "python-modules": ["strongroom_provider.hooks"]}],
        "operators": [{"integration-name": "Strongroom", "python-modules": ["strongroom_provider.operators"]}],
        "sensors": [{"integration-name": "Strongroom", "python-modules": ["strongroom_provider.sensors"]}],
        "connection-types": [
            {
                "connection-type": "strongroom",
                "hook-name": "Strongroom",
                "hook-class-name": "strongroom_provider.hooks.StrongroomHook",
                "ui-field-behaviour": {"hidden-fields": list(UNUSED_CONNECTION_FIELDS), "relabeling": {}},
                "conn-fields": {
                    name: {"label": label, "schema": {"type": ["string", "null"]}}
                    for name, label in CONNECTION_FIELDS.items()
                },
            }
        ],
    }
