"""Repairs deletions and accidents that were made through the REST API of Nautobot, which runs in this process."""

import gc
import io
import os
import unittest
import warnings
from contextlib import ExitStack
from functools import partial
from importlib import import_module
from typing import Any

from harness import CACHE, Postgres, Redis, Row, run, temporary_directory
from trials import ACCIDENTS_MIN, Application, Driver, Trial

FLEET = range(20)
TRACE_PATHS = "trace_paths --force --no-input"
ACTIVE = {"status": "Active"}
NAME_FIELDS = ("name", "model", "cid", "label", "username", "dns_name", "description")
# The name of the object to delete, by its model.
KINDS = {
    "circuits.circuit": "WAN-4711",
    "circuits.circuittermination": "Carrier handoff",
    "dcim.cable": "patch-17",
    "dcim.consoleport": "serial0",
    "dcim.device": "core-router",
    "dcim.devicetype": "Spare model",
    "dcim.interface": "uplink0",
    "dcim.inventoryitem": "Line card",
    "dcim.location": "Closed campus",
    "dcim.platform": "RouterOS",
    "dcim.powerfeed": "Feed A",
    "dcim.rack": "Reserved rack",
    "dcim.virtualchassis": "Access stack",
    "extras.configcontext": "Time servers",
    "extras.contact": "Marta Novak",
    "extras.relationship": "Backup path",
    "extras.tag": "critical",
    "extras.team": "Night shift",
    "ipam.ipaddress": "router.example.org",
    "ipam.prefix": "Management range",
    "ipam.routetarget": "64512:7",
    "ipam.service": "Secure shell",
    "ipam.vlan": "Telephones",
    "ipam.vrf": "Customer routes",
    "tenancy.tenantgroup": "Subsidiaries",
    "virtualization.virtualmachine": "billing-vm",
    "virtualization.vminterface": "vnic0",
}


def model(label: str) -> Any:
    return import_module("django.apps").apps.get_model(label)


def configure(stack: ExitStack, postgres: Postgres) -> None:
    redis, root = Redis(stack), temporary_directory(stack)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": "nautobot", "USER": "postgres"}
    settings = {
        "ALLOWED_HOSTS": ["testserver"],
        "DATABASES": {"default": database | {"HOST": "127.0.0.1", "PORT": postgres.port}},
        "CACHES": {"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"{redis.url}/1"}},
        "CELERY_BROKER_URL": f"{redis.url}/0",
        "SECRET_KEY": "only-for-this-test-" * 3,
        "INSTALLATION_METRICS_ENABLED": False,
        "RELEASE_CHECK_URL": "",
        "LOGGING": {"version": 1, "loggers": {"nautobot": {"level": "ERROR"}}},
    }
    lines = ["from nautobot.core.settings import *", *(f"{name} = {value!r}" for name, value in settings.items())]
    (root / "nautobot_config.py").write_text("\n".join(lines))
    os.environ["NAUTOBOT_ROOT"] = str(root)
    warnings.simplefilter("ignore", DeprecationWarning)
    import_module("nautobot").setup(str(root / "nautobot_config.py"))
    stack.callback(import_module("django.db").connections.close_all)


def create_schema(postgres: Postgres) -> None:
    """Creates the tables from the models, because the migrations take minutes. The result is cached."""
    dump = CACHE / "nautobot/schema.sql"
    if dump.exists():
        postgres.sql("nautobot", dump.read_text())
        return
    connection, apps = import_module("django.db").connection, import_module("django.apps").apps
    with connection.schema_editor() as editor:
        for kind in apps.get_models():
            if kind._meta.managed and not kind._meta.proxy:
                editor.create_model(kind)
    import_module("django.db.migrations.recorder").MigrationRecorder(connection).ensure_schema()
    model("contenttypes.contenttype").objects.get_for_models(*apps.get_models())
    import_module("nautobot.extras.management").populate_status_choices(apps, None, verbosity=0)
    unfinished = dump.with_suffix(f".{os.getpid()}")
    run(postgres.programs / "pg_dump", "--file", unfinished, postgres.url("nautobot"))
    unfinished.rename(dump)


class Nautobot:
    """The application with sample data. One user makes all changes, so the author does not identify an accident."""

    def __init__(self, stack: ExitStack, postgres: Postgres) -> None:
        postgres.create_database("nautobot")
        configure(stack, postgres)
        create_schema(postgres)
        self.user = model("users.user").objects.create(username="api-client", is_superuser=True)
        self.client = import_module("rest_framework.test").APIClient(raise_request_exception=False)
        self.client.force_authenticate(self.user)
        self.ids: dict[str, str] = {}
        self.add_organization()
        # Otherwise the garbage collector keeps scanning Nautobot's classes.
        gc.freeze()
        self.add_devices()
        self.add_network()
        self.add_annotations()

    def call(self, method: str, label: str, body: object = None) -> Any:
        route = import_module("nautobot.core.utils.lookup").get_route_for_model(model(label), "list", api=True)
        response = getattr(self.client, method)(import_module("django.urls").reverse(route), body, format="json")
        assert response.status_code < 300, f"{method} {label}: HTTP {response.status_code}: {response.content[:500]}"
        return response.data

    def resolve(self, value: Any) -> Any:
        """Replaces each @NAME with the id of that object."""
        if isinstance(value, dict):
            return {name: self.resolve(it) for name, it in value.items()}
        if isinstance(value, list):
            return [self.resolve(it) for it in value]
        return self.ids[value[1:]] if isinstance(value, str) and value.startswith("@") else value

    def create(self, label: str, /, **values: Any) -> str:
        key = str(self.call("post", label, self.resolve(values))["id"])
        if names := [values[it] for it in NAME_FIELDS if it in values]:
            self.ids[names[0]] = key
        return key

    def update(self, label: str, *names: str, **values: Any) -> None:
        self.call("patch", label, [self.resolve({"id": f"@{name}"} | values) for name in names])

    def delete(self, label: str, *names: str) -> None:
        self.call("delete", label, [{"id": self.ids[name]} for name in names])

    def add_organization(self) -> None:
        create = self.create
        located = ["dcim.device", "dcim.rack", "dcim.powerpanel", "ipam.vlan", "circuits.circuittermination"]
        create("dcim.locationtype", name="Site", nestable=True, content_types=located)
        for name in ("critical", "managed"):
            create(
                "extras.tag", name=name, content_types=["dcim.device", "dcim.location", "ipam.vlan", "circuits.circuit"]
            )
        for name in ("Head office", "Branch", "Closed campus"):
            create("dcim.location", name=name, location_type="@Site", **ACTIVE)
        create(
            "dcim.location", name="Annex", location_type="@Site", parent="@Closed campus", tags=["@critical"], **ACTIVE
        )
        create("tenancy.tenantgroup", name="Subsidiaries")
        create("tenancy.tenant", name="Retail", tenant_group="@Subsidiaries")
        create("extras.role", name="Network", content_types=["dcim.device", "extras.contactassociation"])
        create("dcim.manufacturer", name="Acme")
        for name in ("Standard model", "Spare model"):
            create("dcim.devicetype", model=name, manufacturer="@Acme")
        create("dcim.interfacetemplate", name="mgmt", type="1000base-t", device_type="@Spare model")
        for name in ("RouterOS", "SwitchOS"):
            create("dcim.platform", name=name)
        create("ipam.namespace", name="Company")
        for prefix, name in (("192.0.2.0/24", "All addresses"), ("192.0.2.0/28", "Management range")):
            create("ipam.prefix", prefix=prefix, description=name, namespace="@Company", **ACTIVE)
        for number, name in enumerate(("Telephones", "Tills"), 10):
            create("ipam.vlan", name=name, vid=number, tags=["@critical"], **ACTIVE)
        create("users.user", username="leaver")

    def add_device(self, name: str, number: int, port: Row | None = None, **values: Any) -> None:
        """Creates a device, its interface NAME-eth and its primary address NAME-ip."""
        shared = {"device_type": "@Standard model", "role": "@Network", "location": "@Head office"} | ACTIVE
        device = self.create("dcim.device", name=name, serial=f"SN-{number}", **shared | values)
        interface = self.create(
            "dcim.interface", name=f"{name}-eth", device=device, type="1000base-t", **ACTIVE | (port or {})
        )
        self.update("dcim.device", name, primary_ip4=self.add_address(f"{name}-ip", number, interface=interface))

    def add_address(self, name: str, number: int, **holder: str) -> str:
        address = self.create(
            "ipam.ipaddress", dns_name=name, address=f"192.0.2.{number}/24", namespace="@Company", **ACTIVE
        )
        self.create("ipam.ipaddresstointerface", ip_address=address, **holder)
        return address

    def add_devices(self) -> None:
        for number in FLEET:
            port = {"mode": "access", "untagged_vlan": "@Tills", "description": f"Till {number}"}
            self.add_device(
                f"switch{number}",
                100 + number,
                port,
                location="@Branch",
                platform="@SwitchOS",
                tags=["@managed"],
                comments="Leased" if number < 4 else "",
            )
        self.add_device("printer", 50)
        self.add_device("old-fax", 51)
        self.add_device("core-router", 1, platform="@RouterOS", tenant="@Retail", tags=["@critical"])
        self.add_device("access", 2)
        create, part = self.create, partial(self.create, device="@core-router")
        part("dcim.consoleport", name="serial0")
        part("dcim.inventoryitem", name="Line card")
        part("dcim.inventoryitem", name="Transceiver", parent="@Line card")
        part("ipam.service", name="Secure shell", protocol="tcp", ports=[22], ip_addresses=["@core-router-ip"])
        part("dcim.interface", name="uplink0", type="1000base-t", mode="tagged", tagged_vlans=["@Telephones"], **ACTIVE)
        self.update(
            "dcim.device", "core-router", primary_ip4=self.add_address("router.example.org", 3, interface="@uplink0")
        )
        create("dcim.virtualchassis", name="Access stack")
        self.update("dcim.device", "access", virtual_chassis="@Access stack", vc_position=1, vc_priority=5)
        create("dcim.rack", name="Reserved rack", location="@Head office", **ACTIVE)
        create("dcim.rackreservation", description="Storage", rack="@Reserved rack", units=[1], user=str(self.user.pk))
        create("dcim.powerpanel", name="Main panel", location="@Head office")
        create("dcim.powerfeed", name="Feed A", power_panel="@Main panel", **ACTIVE)

    def add_network(self) -> None:
        create = self.create
        create("circuits.provider", name="Carrier")
        create("circuits.circuittype", name="Fibre")
        create(
            "circuits.circuit", cid="WAN-4711", provider="@Carrier", circuit_type="@Fibre", tags=["@critical"], **ACTIVE
        )
        create(
            "circuits.circuittermination",
            description="Carrier handoff",
            circuit="@WAN-4711",
            term_side="A",
            location="@Head office",
        )
        cable = partial(create, "dcim.cable", status="Connected", termination_a_type="dcim.interface")
        cable(
            label="patch-17",
            termination_a_id="@core-router-eth",
            termination_b_type="dcim.interface",
            termination_b_id="@access-eth",
        )
        cable(
            label="patch-18",
            termination_a_id="@uplink0",
            termination_b_type="circuits.circuittermination",
            termination_b_id="@Carrier handoff",
        )
        create("ipam.routetarget", name="64512:7")
        create("ipam.vrf", name="Customer routes", namespace="@Company", rd="64512:1", import_targets=["@64512:7"])
        create("ipam.vrfdeviceassignment", vrf="@Customer routes", device="@core-router")
        create("ipam.vrfprefixassignment", vrf="@Customer routes", prefix="@Management range")
        create("virtualization.clustertype", name="KVM")
        create("virtualization.cluster", name="Compute", cluster_type="@KVM")
        create("virtualization.virtualmachine", name="billing-vm", cluster="@Compute", platform="@RouterOS", **ACTIVE)
        create(
            "virtualization.vminterface",
            name="vnic0",
            virtual_machine="@billing-vm",
            mode="access",
            untagged_vlan="@Telephones",
            **ACTIVE,
        )
        self.update(
            "virtualization.virtualmachine",
            "billing-vm",
            primary_ip4=self.add_address("billing", 4, vm_interface="@vnic0"),
        )

    def add_annotations(self) -> None:
        create = self.create
        create(
            "extras.configcontext",
            name="Time servers",
            data={"ntp": "ntp.invalid"},
            platforms=["@RouterOS"],
            locations=["@Annex"],
        )
        create("extras.contact", name="Marta Novak", email="marta@example.org", phone="")
        create("extras.team", name="Night shift", contacts=["@Marta Novak"], email="", phone="")
        router = {"associated_object_type": "dcim.device", "associated_object_id": "@core-router", "role": "@Network"}
        create("extras.contactassociation", contact="@Marta Novak", **router, **ACTIVE)
        create("extras.contactassociation", team="@Night shift", **router, **ACTIVE)
        create(
            "extras.note", note="Replace the fan", assigned_object_type="dcim.device", assigned_object_id="@core-router"
        )
        ends = {"source_type": "dcim.device", "destination_type": "circuits.circuit"}
        create("extras.relationship", label="Backup path", key="backup_path", type="many-to-many", **ends)
        create(
            "extras.relationshipassociation",
            relationship="@Backup path",
            source_id="@core-router",
            destination_id="@WAN-4711",
            **ends,
        )

    def check(self) -> None:
        self.call("get", "dcim.interface", {"limit": 3})
        self.create("dcim.interface", name="after-repair", device="@access", type="virtual", **ACTIVE)

    def application(self) -> Application:
        good_work = {
            "new device": lambda: self.add_device("scanner", 52),
            "edited device": lambda: self.update("dcim.device", "printer", serial="SN-replaced"),
            "retired device": lambda: self.delete("dcim.device", "old-fax"),
            "removed user": lambda: self.delete("users.user", "leaver"),
        }
        manage = import_module("django.core.management").call_command
        cache = import_module("django.core.cache").cache
        return Application(
            "nautobot",
            "auto",
            good_work,
            self.check,
            logs=["extras_objectchange"],
            # Tracing gives the paths new ids.
            ignored=["*.last_updated", "dcim_cablepath.id"],
            next_steps={f"nautobot-server {TRACE_PATHS}": partial(manage, *TRACE_PATHS.split(), stdout=io.StringIO())},
            clear_cache=cache.clear,
        )

    def deletions(self) -> list[Trial]:
        return [
            Trial(label, partial(self.delete, label, name), (model(label)._meta.db_table, name))
            for label, name in KINDS.items()
        ]

    def accidents(self) -> list[Trial]:
        devices, ports, addresses = ([f"switch{number}{suffix}" for number in FLEET] for suffix in ("", "-eth", "-ip"))
        update = partial(self.update, "dcim.device", *devices)

        def close_branch() -> None:
            self.delete("dcim.device", *devices)
            self.delete("dcim.location", "Branch")

        def discover_interfaces() -> None:
            found = [
                {"device": f"@{it}", "name": f"veth{n}", "type": "virtual"} | ACTIVE for it in devices for n in range(3)
            ]
            self.call("post", "dcim.interface", self.resolve(found))

        return [
            Trial("accident.location-deleted-with-devices", close_branch, without="retired device"),
            Trial("accident.interfaces-deleted", lambda: self.delete("dcim.interface", *ports)),
            Trial("accident.addresses-deleted", lambda: self.delete("ipam.ipaddress", *addresses)),
            Trial("accident.platform-deleted", lambda: self.delete("dcim.platform", "SwitchOS")),
            Trial("accident.vlan-deleted", lambda: self.delete("ipam.vlan", "Tills")),
            Trial("accident.tag-deleted", lambda: self.delete("extras.tag", "managed")),
            Trial("accident.import-blanks-fields", lambda: update(serial="", comments="")),
            Trial("accident.devices-moved", lambda: update(location="@Annex", status="Offline")),
            Trial("accident.tags-replaced", lambda: update(tags=["@critical"])),
            Trial("accident.interfaces-discovered", discover_interfaces),
        ]


class Repairs(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        stack = cls.enterClassContext(ExitStack())
        postgres = Postgres(stack)
        cls.nautobot = Nautobot(stack, postgres)
        cls.driver = Driver(stack, postgres, cls.nautobot.application())

    def test_deleted_objects_come_back_whole(self) -> None:
        self.driver.require(self.nautobot.deletions(), count_min=20, whole_percent_min=90)

    def test_the_printed_revert_repairs_accidents(self) -> None:
        self.driver.require(self.nautobot.accidents(), count_min=ACCIDENTS_MIN, whole_percent_min=90)
