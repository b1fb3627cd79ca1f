"""Repairs deletions and accidents in a running NetBox, with `--profile none` and without the hook."""

import unittest
from contextlib import ExitStack
from functools import partial
from typing import Any

from harness import Postgres, Redis, Row
from netbox_tests.application import NetBox, deletable_kinds, search_text
from netbox_tests.deletion import Deletion
from netbox_tests.hooked_room import rebuild
from netbox_tests.installation import DATABASE, configure, load_migrated_corpus
from netbox_tests.sample import Sample
from trials import ACCIDENTS_MIN, Application, Driver, Trial

DEVICES, INTERFACES, ADDRESSES = "dcim/devices", "dcim/interfaces", "ipam/ip-addresses"


class Inventory:
    """NetBox with an object of every kind, a branch for the accidents, and an office for the good work."""

    def __init__(self, stack: ExitStack, postgres: Postgres) -> None:
        configure(stack, postgres, Redis(stack))
        load_migrated_corpus(postgres)
        self.netbox = NetBox(stack, postgres)
        self.netbox.empty()
        self.sample = Sample(deletable_kinds()).first
        self.branch, self.office = self.named("dcim/sites", "branch", "office")
        self.managed, self.obsolete = self.named("extras/tags", "managed", "obsolete")
        (self.platform,) = self.named("dcim/platforms", "switch-os")
        (self.role,) = self.named("dcim/device-roles", "access")
        (maker,) = self.named("dcim/manufacturers", "acme")
        models = ({"model": it, "slug": it, "manufacturer": maker} for it in ("switch", "printer"))
        switch, self.printer_type = self.create("dcim/device-types", *models)
        self.create("extras/custom-fields", {"name": "team", "type": "text", "object_types": ["dcim.device"]})
        self.devices, self.ports, self.addresses = self.add_devices(
            range(100, 120),
            site=self.branch,
            device_type=switch,
            platform=self.platform,
            tags=[self.managed],
            custom_fields={"team": "retail"},
        )
        self.update(DEVICES, self.devices[:4], comments="Leased")
        self.printers, _, _ = self.add_devices(range(1, 3))
        self.leavers = self.create("users/users", {"username": "leaver", "password": "Only-for-this-test-1"})
        failures = rebuild({"kind": "full", "classes": self.netbox.connection.introspection.table_names()})
        assert not failures, failures

    def create(self, path: str, *objects: Row) -> list[int]:
        return [it["id"] for it in self.netbox.request("POST", f"/api/{path}/", objects)]

    def named(self, path: str, *names: str) -> list[int]:
        return self.create(path, *({"name": it, "slug": it} for it in names))

    def update(self, path: str, keys: list[int], **values: Any) -> None:
        self.netbox.request("PATCH", f"/api/{path}/", [{"id": it} | values for it in keys])

    def delete(self, path: str, *keys: int) -> None:
        self.netbox.request("DELETE", f"/api/{path}/", [{"id": it} for it in keys])

    def add_devices(self, numbers: range, **values: Any) -> tuple[list[int], list[int], list[int]]:
        """Returns the ids of new devices, of their interfaces and of their primary addresses."""
        shared = {"site": self.office, "role": self.role, "device_type": self.printer_type} | values
        devices = self.create(DEVICES, *({"name": f"unit{it}", "serial": f"S{it}"} | shared for it in numbers))
        ports = self.create(INTERFACES, *({"device": it, "name": "eth0", "type": "virtual"} for it in devices))
        assigned = (
            {"address": f"198.51.100.{number}/24", "assigned_object_type": "dcim.interface", "assigned_object_id": port}
            for number, port in zip(numbers, ports, strict=True)
        )
        addresses = self.create(ADDRESSES, *assigned)
        for device, address in zip(devices, addresses, strict=True):
            self.update(DEVICES, [device], primary_ip4=address)
        return devices, ports, addresses

    def check(self) -> None:
        self.netbox.request("GET", f"/api/{INTERFACES}/?limit=3")
        self.create(INTERFACES, {"device": self.printers[0], "name": "after-repair", "type": "virtual"})

    def application(self) -> Application:
        good_work = {
            "new device": lambda: self.add_devices(range(3, 4)),
            "edited device": lambda: self.update(DEVICES, self.printers[:1], serial="replaced"),
            "retired device": lambda: self.delete(DEVICES, self.printers[1]),
            "removed user": lambda: self.delete("users/users", *self.leavers),
        }
        logs = ["core_job", "core_objectchange", "extras_notification"]
        stamps = [
            "*.last_updated",
            "*._config_context_generation",
            "users_token.last_used",
            "extras_cachedvalue.timestamp",
            # NetBox gives an object's search entries new ids whenever it saves the object.
            "extras_cachedvalue.id",
            # It also replaces a subscriber's notification with one about the latest change.
            *(f"extras_notification.{it}" for it in ("id", "created", "event_type")),
        ]
        return Application(DATABASE, "none", good_work, self.check, logs=logs, ignored=stamps)

    def deletions(self) -> list[Trial]:
        def delete(instance: Any) -> None:
            deletion = Deletion(instance)
            deletion.detach_users()
            self.netbox.delete(*deletion.order)

        instances = (self.sample[kind._meta.label_lower] for kind in deletable_kinds())
        return [
            Trial(it._meta.label_lower, partial(delete, it), (it._meta.db_table, search_text(it))) for it in instances
        ]

    def accidents(self) -> list[Trial]:
        update = partial(self.update, DEVICES, self.devices)
        discovered = [{"device": it, "name": f"veth{n}", "type": "virtual"} for it in self.devices for n in range(3)]

        def close_branch() -> None:
            self.delete(DEVICES, *self.devices)
            self.delete("dcim/sites", self.branch)

        return [
            Trial("accident.site-deleted-with-devices", close_branch, without="retired device"),
            Trial("accident.interfaces-deleted", lambda: self.delete(INTERFACES, *self.ports)),
            Trial("accident.addresses-deleted", lambda: self.delete(ADDRESSES, *self.addresses)),
            Trial("accident.platform-deleted", lambda: self.delete("dcim/platforms", self.platform)),
            Trial("accident.tag-deleted", lambda: self.delete("extras/tags", self.managed)),
            Trial("accident.custom-field-overwritten", lambda: update(custom_fields={"team": "unknown"})),
            Trial("accident.import-blanks-fields", lambda: update(serial="", comments="")),
            Trial("accident.devices-moved", lambda: update(site=self.office, status="offline")),
            Trial("accident.tags-replaced", lambda: update(tags=[self.obsolete])),
            Trial("accident.interfaces-discovered", lambda: self.create(INTERFACES, *discovered)),
        ]


class Repairs(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        stack = cls.enterClassContext(ExitStack())
        postgres = Postgres(stack)
        cls.inventory = Inventory(stack, postgres)
        cls.driver = Driver(stack, postgres, cls.inventory.application())

    def test_deleted_objects_come_back_whole(self) -> None:
        self.driver.require(self.inventory.deletions(), count_min=60, whole_percent_min=80)

    def test_the_printed_revert_repairs_accidents(self) -> None:
        self.driver.require(self.inventory.accidents(), count_min=ACCIDENTS_MIN, whole_percent_min=90)
