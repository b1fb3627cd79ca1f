"""Restores deleted objects and reverts bulk changes, both made through the REST API of a running NetBox."""

import os
import sys
import unittest
from contextlib import ExitStack
from fnmatch import fnmatchcase
from typing import Any

from browser import Console, Webhook, start_three_sites
from harness import Postgres, Redis, Room, Tables, run, temporary_directory
from netbox_tests.application import NetBox, api_path, create_api_user, deletable_kinds, model, search_text
from netbox_tests.comparison import table_differences, view_differences, without_empty_strings
from netbox_tests.deletion import Deletion
from netbox_tests.hooked_room import HOOK, SOURCE, HookedRoom, rebuild
from netbox_tests.installation import DATABASE, OWNER, configure, load_corpus, load_migrated_corpus
from netbox_tests.sample import Sample, write_image

LOGINS = ("postgres", OWNER)
# Kinds that no snapshot of the database can bring back whole, and the text by which Strongroom says so.
INCOMPLETE = {"extras.imageattachment": "MEDIA_ROOT", "extras.notification": "was excluded from the snapshot"}

stack = ExitStack()
postgres: Postgres
netbox: NetBox
sample: dict[str, Any]
rooms: dict[str, HookedRoom]


def setUpModule() -> None:
    """Prepares three template databases with the migrated schema: `corpus`, `empty` and `sample`."""
    global postgres, netbox, sample, rooms
    unittest.addModuleCleanup(stack.close)
    postgres = Postgres(stack)
    configure(stack, postgres, Redis(stack))
    load_migrated_corpus(postgres)
    netbox = NetBox(stack, postgres)
    netbox.save_as("corpus")
    netbox.empty()
    netbox.save_as("empty")
    sample = Sample(deletable_kinds()).first
    rebuild_tables(*netbox.connection.introspection.table_names())
    postgres.sql(DATABASE, "ANALYZE")
    netbox.save_as("sample")
    rooms = {login: HookedRoom(stack, postgres.url(DATABASE, login)) for login in LOGINS}


def fresh_room(login: str = OWNER) -> HookedRoom:
    """Resets NetBox to the sample data, and returns a room with a snapshot of it."""
    netbox.reset_to("sample")
    rooms[login].reset()
    write_image()
    return rooms[login]


def printed_restore(room: HookedRoom, instance: Any) -> list[str]:
    """Takes a snapshot, and searches for a deleted object by its name, or else its id."""
    room.backup(SOURCE)
    return room.printed_restore(SOURCE, search_text(instance), "--class", instance._meta.db_table)


def restore_by_key(room: HookedRoom, instance: Any, target: str = SOURCE) -> list[str]:
    record = f"{instance._meta.db_table}:{instance.pk}"
    return ["restore", room.snapshot, "--record", record, "--with-owned", "--with-references", "--to", target]


def delete(deletion: Deletion) -> None:
    deletion.detach_users()
    netbox.delete(*deletion.order)


def rebuild_tables(*names: str) -> None:
    failures = rebuild({"kind": "full", "classes": names})
    assert not failures, failures


class EveryKind(unittest.TestCase):
    def test_a_deleted_object_comes_back_whole(self) -> None:
        labels = [kind._meta.label_lower for kind in deletable_kinds()]
        self.assertGreaterEqual(len(labels), 60)
        self.assertLessEqual(len(INCOMPLETE), len(labels) * 0.05)
        patterns = os.environ.get("STRONGROOM_TEST_KINDS", "*").split(",")
        chosen = [label for label in labels if any(fnmatchcase(label, it) for it in patterns)]
        self.assertTrue(chosen, f"STRONGROOM_TEST_KINDS matches none of {labels}")
        whole, failed = 0, []
        fresh_room()
        before = netbox.tables()
        print()
        for label in chosen:
            login = LOGINS[labels.index(label) % 2]
            try:
                faults = self.round_trip(rooms[login], sample[label], before)
            except AssertionError as error:
                faults = [str(error)]
            result = "whole"
            if not faults:
                whole += 1
            elif len(faults) == 1 and label in INCOMPLETE and INCOMPLETE[label] in faults[0]:
                result = "incomplete, and Strongroom says so"
            else:
                result = "FAILED"
                failed.append(label)
            print(f"{label:40} as {login:9} {result}", *faults, sep="\n    ", flush=True)
            # Copying the database takes longer than most trials, so it is reused if the object came back whole.
            if faults:
                fresh_room()
        print(f"{whole} of {len(chosen)} kinds came back whole")
        self.assertFalse(failed)

    def round_trip(self, room: HookedRoom, instance: Any, before: Tables) -> list[str]:
        """Returns what differs after a deletion and a restore."""
        room.reset()
        netbox.query("DELETE FROM core_objectchange")
        deletion = Deletion(instance)
        watched = [instance, *deletion.referrers[:1]]
        views = [netbox.view(it) for it in watched]
        delete(deletion)
        room.run(*printed_restore(room, instance))
        faults = room.finish_hook() + table_differences(before, netbox.tables())
        return faults or view_differences(views, [netbox.view(it) for it in watched])


class ChangedSince(unittest.TestCase):
    def assert_refused(self, room: HookedRoom, command: list[str], column: str) -> None:
        before = netbox.tables()
        for option in ("--plan", "--yes"):
            result = room.run(*command, option, check=False)
            output = result.stdout + result.stderr
            self.assertEqual(result.returncode, 1, output)
            self.assertIn("SR0054", output)
            self.assertIn(column, output)
        self.assertEqual(table_differences(before, netbox.tables()), [])

    def test_a_reused_address_is_refused_unless_its_vrf_allows_duplicates(self) -> None:
        room, address = fresh_room(), sample["ipam.ipaddress"]
        delete(Deletion(address))
        netbox.request("POST", "/api/ipam/ip-addresses/", {"address": "192.0.2.1/28", "vrf": address.vrf_id})
        command = printed_restore(room, address)
        self.assert_refused(room, command, "address")
        netbox.request("PATCH", f"/api/ipam/vrfs/{address.vrf_id}/", {"enforce_unique": False})
        room.run(*command)
        netbox.request("PATCH", api_path(type(address), address.pk), {"description": "NetBox accepts it"})

    def test_overlapping_rack_space_is_refused_and_adjacent_space_is_not(self) -> None:
        room, device = fresh_room(), sample["dcim.device"]
        delete(Deletion(device))
        values = {name: getattr(device, f"{name}_id") for name in ("site", "location", "rack", "role")}
        tall = {"manufacturer": sample["dcim.manufacturer"].pk, "model": "tall", "slug": "tall", "u_height": 2}
        values["device_type"] = netbox.request("POST", "/api/dcim/device-types/", tall)["id"]
        other = netbox.request("POST", "/api/dcim/devices/", values | {"position": 1.5, "face": "rear"})
        command = printed_restore(room, device)
        self.assert_refused(room, command, "rack_id")
        netbox.request("PATCH", api_path(type(device), other["id"]), {"position": 2})
        room.run(*command)
        netbox.request("PATCH", api_path(type(device), device.pk), {"description": "NetBox accepts it"})

    def test_a_moved_site_takes_its_prefixes_back_with_either_login(self) -> None:
        site = sample["dcim.site"]
        for login in LOGINS:
            with self.subTest(login):
                room, before = fresh_room(login), netbox.tables()
                netbox.request("PATCH", api_path(type(site), site.pk), {"region": site.region.children.get().pk})
                room.run(*restore_by_key(room, site), "--yes")
                self.assertEqual(table_differences(before, netbox.tables()), [])

    def test_new_keys_copies_a_device_into_another_instance(self) -> None:
        room, device = fresh_room(), sample["dcim.device"]
        original = self.outline(netbox.view(device))
        netbox.reset_to("empty")
        # The other instance uses the same ids for other objects, and has the device's site under another id.
        for path in ("sites", "manufacturers", "device-roles"):
            netbox.request("POST", f"/api/dcim/{path}/", {"name": "other", "slug": "other"})
        netbox.request("POST", "/api/dcim/device-types/", {"manufacturer": 1, "model": "other", "slug": "other"})
        other = netbox.request("POST", "/api/dcim/devices/", {"name": "other", "site": 1, "role": 1, "device_type": 1})
        site = netbox.request("POST", "/api/dcim/sites/", {"name": "site_1", "slug": "site_1"})
        self.assertEqual(other["id"], device.pk)
        untouched = self.outline(other)
        netbox.save_as("second")
        netbox.reset_to("sample")
        room.run(*restore_by_key(room, device, postgres.url("second", OWNER)), "--new-keys")
        netbox.reset_to("second")
        copy = netbox.view(type(device).objects.get(name=device.name))
        self.assertEqual(view_differences(original, self.outline(copy)), [])
        self.assertEqual(copy["site"]["id"], site["id"])
        self.assertEqual(self.outline(netbox.view(device)), untouched)

    def outline(self, device: dict[str, Any]) -> dict[str, Any]:
        """The names of what a device refers to and consists of."""
        references = ("site", "rack", "role", "device_type", "tenant", "primary_ip4")
        names = {it: device[it] and device[it]["display"] for it in references}
        for path in ("dcim/interfaces", "dcim/front-ports", "dcim/inventory-items", "ipam/ip-addresses"):
            parts = netbox.request("GET", f"/api/{path}/?brief=1&device_id={device['id']}")["results"]
            names[path] = sorted(part["display"] for part in parts)
        return names | {"name": device["name"], "tags": [tag["name"] for tag in device["tags"]]}


class Continuous(unittest.TestCase):
    def test_a_device_that_no_snapshot_contains_comes_back(self) -> None:
        room, kind = fresh_room("postgres"), type(sample["dcim.device"])
        room.follow(self.enterContext(ExitStack()), SOURCE)
        values = {name: getattr(sample["dcim.device"], f"{name}_id") for name in ("site", "role")}
        plain = {"manufacturer": sample["dcim.manufacturer"].pk, "model": "plain", "slug": "plain"}
        values["device_type"] = netbox.request("POST", "/api/dcim/device-types/", plain)["id"]
        key = netbox.request("POST", "/api/dcim/devices/", values | {"name": "short-lived"})["id"]
        netbox.request("POST", "/api/dcim/interfaces/", {"device": key, "name": "uplink", "type": "virtual"})
        path, record = api_path(kind, key), f"dcim_device:{key}"
        before, view = netbox.tables(), netbox.request("GET", path)
        netbox.request("DELETE", path)
        self.assertEqual(room.summary("show", room.backup(SOURCE))["journal"]["check"], "passed")

        deletion = room.summary("log", SOURCE, "--record", record)["transactions"][-1]["id"]
        for command in (
            ["restore", SOURCE, "--before", deletion, "--record", record, "--with-owned"],
            ["revert", SOURCE, "--transaction", deletion],
        ):
            with self.subTest(command[0]):
                room.run(*command, "--to", SOURCE, "--yes")
                self.assertEqual(room.finish_hook() + table_differences(before, netbox.tables()), [])
                self.assertEqual(view_differences(view, netbox.request("GET", path)), [])
                netbox.request("DELETE", path)


class Hook(unittest.TestCase):
    def test_it_rebuilds_and_an_undo_works_afterwards(self) -> None:
        room, device = fresh_room(), sample["dcim.device"]
        deletion, before = Deletion(device), netbox.tables()
        delete(deletion)
        rebuild_tables(*before)
        deleted = netbox.tables()
        room.set_hook(sys.executable, HOOK, "--root", room.environment.pop("NETBOX_ROOT"))
        self.addCleanup(room.environment.update, NETBOX_ROOT=os.environ["NETBOX_ROOT"])
        restore = room.summary(*printed_restore(room, device))["restore"]
        self.assertEqual(table_differences(before, netbox.tables()), [])
        room.run("restore", "--undo", restore, "--to", SOURCE, "--yes")
        self.assertEqual(table_differences(deleted, netbox.tables()), [])

    def test_it_loads_netbox_from_the_directory_of_manage_py(self) -> None:
        netbox.reset_to("sample")
        before = netbox.tables()
        postgres.sql(DATABASE, "UPDATE ipam_prefix SET _depth = 7")
        directory = temporary_directory(stack)
        (directory / "manage.py").touch()
        (directory / "checkout_settings.py").write_text("from netbox.settings import *\n")
        environment = os.environ | {"DJANGO_SETTINGS_MODULE": "checkout_settings"}
        options = {"env": environment, "input": '{"kind": "partial", "classes": ["public.ipam_prefix"]}'}
        self.assertIn("cannot load NetBox", run(sys.executable, HOOK, check=False, **options).stderr)
        run(sys.executable, HOOK, "--manage", directory / "manage.py", **options)
        self.assertEqual(table_differences(before, netbox.tables()), [])

    def test_a_failed_step_is_reported_and_the_others_run(self) -> None:
        netbox.reset_to("sample")
        postgres.sql(DATABASE, f"REVOKE UPDATE ON ipam_prefix FROM {OWNER}; DELETE FROM extras_cachedvalue")
        with self.assertRaisesRegex(AssertionError, "'rebuild_prefixes' failed: permission denied"):
            rebuild_tables("public.ipam_prefix")
        self.assertTrue(netbox.tables()["extras_cachedvalue"])

    def test_bad_input_is_explained(self) -> None:
        for arguments, message in (([], "must be JSON"), (["--manage", "missing.py"], "missing.py is not a file")):
            result = run(sys.executable, HOOK, *arguments, input="[]", check=False)
            self.assertEqual(result.returncode, 2)
            self.assertIn(message, result.stderr)


class BadChange(unittest.TestCase):
    """The user `sync` damages many objects, and a person edits one of the devices."""

    DEVICES, INTERFACES, ADDRESSES = "/api/dcim/devices/", "/api/dcim/interfaces/", "/api/ipam/ip-addresses/"
    SYNC_TOKEN = "1" * 40

    @classmethod
    def setUpClass(cls) -> None:
        def create(path: str, *objects: dict[str, Any]) -> list[int]:
            return [it["id"] for it in netbox.request("POST", path, objects)]

        netbox.reset_to("empty")
        create_api_user("sync", cls.SYNC_TOKEN)
        fields = ({"name": name, "type": "text", "object_types": ["dcim.device"]} for name in ("team", "ticket"))
        create("/api/extras/custom-fields/", *fields)
        site, role, maker, tag = (
            create(f"/api/{kind}/", {"name": "lab", "slug": "lab"})[0]
            for kind in ("dcim/sites", "dcim/device-roles", "dcim/manufacturers", "extras/tags")
        )
        (kind,) = create("/api/dcim/device-types/", {"model": "lab", "slug": "lab", "manufacturer": maker})
        shared = {"site": site, "role": role, "device_type": kind}
        devices = ({"name": f"sw{n}", "serial": f"S{n}", "custom_fields": {"team": f"team {n}"}} for n in range(60))
        cls.devices = create(cls.DEVICES, *(it | shared for it in devices))
        ports = create(cls.INTERFACES, *({"device": it, "name": "eth0", "type": "virtual"} for it in cls.devices))
        assigned = {"assigned_object_type": "dcim.interface", "tags": [tag]}
        addresses = ({"address": f"192.0.2.{it}/24", "assigned_object_id": it} for it in ports)
        cls.addresses = create(cls.ADDRESSES, *(it | assigned for it in addresses))
        netbox.request("PATCH", cls.DEVICES, [{"id": cls.devices[n], "primary_ip4": cls.addresses[n]} for n in (0, 1)])
        netbox.save_as("fleet")
        cls.room = HookedRoom(stack, postgres.url(DATABASE, OWNER))
        cls.edit()
        cls.expected = cls.view()

    def setUp(self) -> None:
        netbox.reset_to("fleet")
        self.room.reset()

    @classmethod
    def edit(cls) -> None:
        edits = {"description": "moved to row 4", "custom_fields": {"ticket": "CHG-7"}}
        netbox.request("PATCH", f"{cls.DEVICES}{cls.devices[0]}/", edits)

    @classmethod
    def view(cls) -> list[Any]:
        return [netbox.request("GET", f"{path}?limit=0") for path in (cls.DEVICES, cls.INTERFACES, cls.ADDRESSES)]

    def sync(self, method: str, path: str, objects: list[dict[str, Any]]) -> None:
        netbox.request(method, path, objects, self.SYNC_TOKEN)

    def assert_only_the_edit_remains(self, *command: str) -> str:
        """Runs a revert, and returns its id."""
        restore = self.room.summary(*command, "--yes")["restore"]
        self.assertEqual(self.room.finish_hook(), [])
        self.assertEqual(view_differences(self.expected, self.view()), [], command)
        return str(restore)

    def assert_noticed_and_reverted(self) -> None:
        self.room.backup(SOURCE)
        self.assertIn("by user sync", self.room.run("status", check=False).stdout)
        self.edit()
        self.assert_only_the_edit_remains(*self.room.printed_revert())
        self.room.backup(SOURCE)
        self.room.run("status")

    def test_overwritten_fields(self) -> None:
        damage = {"status": "offline", "serial": "", "custom_fields": {"team": "unknown"}}
        self.sync("PATCH", self.DEVICES, [{"id": it} | damage for it in self.devices])
        self.assert_noticed_and_reverted()

    def test_deleted_addresses(self) -> None:
        self.sync("DELETE", self.ADDRESSES, [{"id": it} for it in self.addresses])
        self.assert_noticed_and_reverted()

    def test_a_flood_of_interfaces(self) -> None:
        flood = [{"device": it, "name": f"veth{n}", "type": "virtual"} for it in self.devices for n in range(4)]
        self.sync("POST", self.INTERFACES, flood)
        self.assert_noticed_and_reverted()

    def test_a_script_and_a_person_between_the_same_backups(self) -> None:
        damage = {"serial": "", "custom_fields": {"team": "unknown"}}
        self.sync("PATCH", self.DEVICES, [{"id": it} | damage for it in self.devices[:5]])
        self.sync("DELETE", self.ADDRESSES, [{"id": it} for it in self.addresses[:5]])
        self.edit()
        revert = ["revert", self.room.backup(SOURCE), "--to", SOURCE]
        log = netbox.request("GET", "/api/core/object-changes/?user_name=sync&limit=0")["results"]
        for options in (["--by=sync"], {f"--change={it['request_id']}" for it in log}):
            restore = self.assert_only_the_edit_remains(*revert, *options)
            self.room.run("restore", "--undo", restore, "--to", SOURCE, "--yes")

    def test_a_steward_goes_from_the_alert_to_the_repair_in_the_browser(self) -> None:
        interfaces, own = model("dcim.interface"), self.enterContext(ExitStack())
        names = [(device, f"port{n}") for device in self.devices[:50] for n in range(20)]
        ports = interfaces.objects.bulk_create(
            interfaces(device_id=device, name=name, type="virtual", description=f"to {name}") for device, name in names
        )
        room, webhook = Room(own, "--site=berlin", "--region=berlin", "--jurisdiction=DE"), Webhook(own)
        start_three_sites(own, room)
        room.add_source(SOURCE, postgres.url(DATABASE, OWNER), "--jurisdictions=DE,FR,IE", "--copies=3", "--regions=3")
        console = Console(own, room)
        room.run("notify", "set", "--webhook", webhook.url, "--console-url", console.url)
        room.run("backup", SOURCE, "--timeout=3m")

        self.sync("PATCH", self.INTERFACES, [{"id": it.pk, "description": "unused", "enabled": False} for it in ports])
        room.run("backup", SOURCE, "--timeout=3m")
        later = [{"id": ports[0].pk, "description": "uplink"}, {"id": ports[1].pk, "mtu": 9000}]
        netbox.request("PATCH", self.INTERFACES, later)
        console.browse("alert", webhook.wait_for("suspect_snapshot")["next"].split()[-1], "1,000")

        expected = [{"id": it.pk, "description": it.description, "enabled": True, "mtu": None} for it in ports]
        for port, edit in zip(expected, later, strict=False):
            port.update(edit)
        query = "?name__isw=port&ordering=id&limit=0&fields=id,description,enabled,mtu"
        self.assertEqual(netbox.request("GET", self.INTERFACES + query)["results"], expected)
        room.run("backup", SOURCE, "--timeout=3m")
        self.assertEqual(webhook.wait_for("suspect_snapshot")["event"], "recovered")

    def test_a_transaction_is_reverted_from_the_timeline_in_the_browser(self) -> None:
        own = self.enterContext(ExitStack())
        room = HookedRoom(own, postgres.url(DATABASE))
        room.follow(own, SOURCE)
        self.sync("PATCH", self.DEVICES, [{"id": it, "serial": ""} for it in self.devices[:5]])
        self.edit()
        room.wait_for_journal()
        Console(own, room).browse("timeline", "Devices: 5 changed")
        self.assertEqual(room.finish_hook(), [])
        self.assertEqual(view_differences(self.expected, self.view()), [])


class MaskedClone(unittest.TestCase):
    PLANTED = "planted|555.0199.77"

    def plant(self) -> None:
        """Enters personal data and secrets, and copies them as people do. The change log records all of it."""
        create_api_user("zoe.planted")
        field = {"name": "mobile", "type": "text", "object_types": ["tenancy.contact"]}
        netbox.request("POST", "/api/extras/custom-fields/", field)
        contact = {"name": "Orrin Planted", "address": "1 Planted Lane", "custom_fields": {"mobile": "555 0199 77"}}
        netbox.request("POST", "/api/tenancy/contacts/", contact)
        context = {"tacacs": {"password": "planted-key-1"}, "acl": {"planted@example.org": "rw"}, "by": "zoe.planted"}
        comments = "Ask Orrin Planted, 555-0199-77. Log in with planted-key-1"
        netbox.request("PATCH", "/api/dcim/devices/1/", {"comments": comments, "local_context_data": context})
        snmp = {"name": "snmp", "data": {"snmp": {"community": "planted2"}}}
        netbox.request("POST", "/api/extras/config-contexts/", snmp)
        hook = {"name": "chat", "payload_url": "http://127.0.0.1/planted3", "body_template": '{"key": "planted4"}'}
        netbox.request("POST", "/api/extras/webhooks/", hook)

    def test_it_serves_every_kind_of_object_and_has_no_planted_value(self) -> None:
        netbox.reset_to("corpus")
        self.plant()
        self.assertGreater(len(postgres.dump_lines_with(DATABASE, self.PLANTED)), 8)
        devices = netbox.request("GET", "/api/dcim/devices/?brief=true")
        counts = {kind: kind.objects.count() for kind in deletable_kinds()}
        room = HookedRoom(self.enterContext(ExitStack()), postgres.url(DATABASE))
        room.run("restore", room.snapshot, "--to", postgres.url("masked"), "--clone", "--yes")
        self.assertEqual(postgres.dump_lines_with("masked", self.PLANTED), [])

        netbox.reset_to("masked")
        run("netbox", "migrate", "--check")
        self.assertEqual(counts, {kind: kind.objects.count() for kind in counts})
        self.assertRaisesRegex(AssertionError, "HTTP 403", netbox.request, "GET", "/api/dcim/devices/")
        create_api_user()
        self.assertEqual(devices, netbox.request("GET", "/api/dcim/devices/?brief=true"))
        for instance in filter(None, (kind.objects.order_by("pk").last() for kind in counts)):
            self.assertEqual(netbox.view(instance)["id"], instance.pk)
        self.assertTrue(netbox.request("GET", "/api/core/object-changes/")["results"])
        device = netbox.request("PATCH", "/api/dcim/devices/1/", {"description": "edited in the clone"})
        self.assertIn(f"Ask {model('tenancy.contact').objects.latest('pk').name}, ", device["comments"])


class AfterUpgrade(unittest.TestCase):
    """The snapshot is of NetBox 4.1, and the target is the same data after NetBox's migrations."""

    @classmethod
    def setUpClass(cls) -> None:
        netbox.connection.close()
        load_corpus(postgres, DATABASE)
        last = "SELECT max(id) FROM dcim_interface"
        postgres.sql(DATABASE, f"UPDATE dcim_interface SET mac_address = '02:00:00:00:00:01' WHERE id = ({last})")
        cls.room = HookedRoom(stack, postgres.url(DATABASE, OWNER))

    def setUp(self) -> None:
        netbox.reset_to("corpus")
        create_api_user()

    def state(self) -> Tables:
        """Leaves out the two caches whose rebuild takes long at this size, and the ids that 4.1 did not have."""
        state = netbox.tables() | {"dcim_cablepath": [], "extras_cachedvalue": []}
        for mapping in state["dcim_portmapping"]:
            del mapping["id"], mapping["created"]
        return without_empty_strings(state)

    def assert_comes_back(self, instance: Any) -> None:
        view, before = netbox.view(instance), self.state()
        delete(Deletion(instance))
        self.room.run(*restore_by_key(self.room, instance))
        rebuild_tables("dcim_site", "ipam_prefix")
        self.assertEqual(table_differences(before, self.state()), [])
        self.assertEqual(view_differences(view, netbox.view(instance)), [])

    def test_a_device(self) -> None:
        self.assert_comes_back(model("dcim.device").objects.get(name="dmi01-akron-rtr01"))

    def test_a_rack_with_its_reservation_and_its_devices(self) -> None:
        self.assert_comes_back(model("dcim.rack").objects.get(name="IDF128"))

    def test_a_site_with_its_rack_devices_prefixes_and_circuit_ends(self) -> None:
        self.assert_comes_back(model("dcim.site").objects.get(name="DM-Akron"))

    def test_a_mac_address_becomes_an_object(self) -> None:
        interface = model("dcim.interface").objects.latest("pk")
        netbox.delete(interface)
        self.room.run(*restore_by_key(self.room, interface))
        view = netbox.view(interface)
        self.assertEqual(view["mac_address"], "02:00:00:00:00:01")
        self.assertEqual(view["mac_addresses"], [view["primary_mac_address"]])
