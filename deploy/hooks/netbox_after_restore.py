"""Strongroom's after_restore hook for NetBox: rebuilds what NetBox derives from the restored tables.

Run it with the Python of NetBox's virtual environment. It reads the hook's JSON document from standard input.
"""

import argparse
import json
import os
import sys
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

CABLED_TABLES = (
    "circuits_circuittermination",
    "dcim_*port",
    "dcim_cable*",
    "dcim_interface",
    "dcim_portmapping",
    "dcim_powerfeed",
    "dcim_poweroutlet",
    "wireless_wirelesslink",
)
CONFIG_CONTEXT_TABLES = (
    "dcim_device",
    "dcim_devicerole",
    "dcim_location",
    "dcim_platform",
    "dcim_region",
    "dcim_site*",
    "extras_configcontext*",
    "extras_taggeditem",
    "tenancy_tenant*",
    "virtualization_cluster",
    "virtualization_virtualmachine",
)
# Each management command, and the tables that make it necessary. Older releases lack some commands.
COMMANDS = {
    "rebuild_prefixes": ("ipam_prefix",),
    "trace_paths --force --no-input": CABLED_TABLES,
    "calculate_cached_counts": ("dcim_*", "virtualization_*"),
    "rebuild_config_context_cache --force": CONFIG_CONTEXT_TABLES,
}
IMAGE_FIELDS = {"dcim_devicetype": ("front_image", "rear_image"), "extras_imageattachment": ("image",)}


def steps(document: dict[str, Any]) -> Iterator[tuple[str, Callable[[], object]]]:
    """The name and function of each step that a restore requires, in order."""
    management = import_module("django.core.management")
    available = management.get_commands()
    tables = {name.rpartition(".")[2] for name in document["classes"]}
    models = [model for model in import_module("django.apps").apps.get_models() if model._meta.db_table in tables]

    if document["kind"] == "full":
        # NetBox then reads the configuration revision from the database again.
        cache = import_module("django.core.cache").cache
        yield "cached configuration", partial(cache.delete_many, ["config", "config_version"])
    for model in models:
        # Since 4.7, triggers maintain NetBox's own trees during the restore.
        if hasattr(model, "_mptt_meta"):
            yield f"tree of {model._meta.label}", model.objects.rebuild
        if model._meta.db_table == "virtualization_virtualdisk":
            yield "disk sizes", partial(sum_disk_sizes, model)
        if model._meta.db_table in IMAGE_FIELDS:
            yield "image files", partial(check_images, model, document.get("records", []))
    for command, patterns in COMMANDS.items():
        if command.split()[0] in available and any(fnmatchcase(table, it) for table in tables for it in patterns):
            yield command, partial(management.call_command, *command.split())
    if "reindex" in available:
        labels = {model._meta.label_lower for model in models}
        if "dcim.virtualchassis" in labels:
            labels.add("dcim.device")  # Its entries contain the name of the chassis.
        if indexed := sorted(labels.intersection(import_module("netbox.registry").registry["search"])):
            yield "reindex", partial(management.call_command, "reindex", *indexed)


def sum_disk_sizes(disk_model: Any) -> None:
    """NetBox refuses changes to a virtual machine whose size is not the sum of its disks."""
    update = import_module("virtualization.signals").update_virtualmachine_disk
    for disk in disk_model.objects.order_by("virtual_machine_id").distinct("virtual_machine_id"):
        update(disk)


def check_images(model: Any, records: list[dict[str, str]]) -> None:
    """NetBox deletes image files with their records, and a snapshot of the database does not contain them."""
    table = model._meta.db_table
    keys = [record["key"] for record in records if record["class"].rpartition(".")[2] == table]
    images = [getattr(row, field) for row in model.objects.filter(pk__in=keys) for field in IMAGE_FIELDS[table]]
    if missing := [image.name for image in images if image and not image.storage.exists(image.name)]:
        raise FileNotFoundError(f"{', '.join(missing)} must be copied from a backup of MEDIA_ROOT")


def rebuild(document: dict[str, Any]) -> list[str]:
    """Runs every step, also after a failure, and describes the failures."""
    failures = []
    for name, step in steps(document):
        try:
            step()
        except Exception as error:
            failures.append(f"NetBox's rebuild step '{name}' failed: {error}")
    return failures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    layout = parser.add_mutually_exclusive_group()
    layout.add_argument("--manage", type=Path, metavar="FILE", help="manage.py of a release archive or git checkout")
    layout.add_argument("--root", metavar="DIR", help="NETBOX_ROOT of an installation from PyPI")
    arguments = parser.parse_args()
    if arguments.manage:
        if not arguments.manage.is_file():
            parser.error(f"{arguments.manage} is not a file; it is usually /opt/netbox/netbox/manage.py")
        sys.path.insert(0, str(arguments.manage.resolve().parent))
    if arguments.root:
        os.environ["NETBOX_ROOT"] = arguments.root
    try:
        received = json.load(sys.stdin)
        document = {"kind": received["kind"], "classes": received["classes"], "records": received.get("records", [])}
    except (ValueError, KeyError, TypeError):
        parser.error('standard input must be JSON such as {"kind": "partial", "classes": ["dcim_device"]}')
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "netbox.settings")
    try:
        import_module("django").setup()
    except Exception as error:
        sys.exit(f"{sys.executable} cannot load NetBox: {error}\nUse NetBox's Python, with --manage or --root.")
    if failures := rebuild(document):
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    main()
