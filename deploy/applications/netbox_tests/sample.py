"""Builds a small, densely connected data set with an object of every kind.

Required fields, references and many-to-many relations are filled from NetBox's models. The tables below hold the
exceptions that NetBox's validation requires. The first object of each kind is the one that the others refer to.
"""

from collections import Counter
from importlib import import_module
from pathlib import Path
from typing import Any

from netbox_tests.application import model

# Optional references that would form a cycle or contradict another one. `Sample._connect` sets most of them.
UNFILLED = {
    *("cable", "wireless_link", "termination_a", "termination_z", "virtual_chassis", "installed_device", "module"),
    *("primary_ip4", "primary_ip6", "oob_ip", "primary_mac_address", "qinq_svlan", "module_type", "cooling_outflow"),
    *("data_source", "data_file"),
}
# A value that begins with @ stands for the first object of that kind.
VALUES: dict[str, dict[str, Any]] = {
    "circuits.circuitgroupassignment": {"member": "@circuits.circuit"},
    "circuits.circuittermination": {"termination": "@dcim.site"},
    "core.datasource": {"type": "local", "source_url": "file:///nonexistent"},
    "dcim.device": {"position": 1, "face": "front", "serial": "SN-0001"},
    "dcim.devicetype": {"subdevice_role": "parent"},
    "dcim.interface": {"type": "1000base-t", "mode": "tagged"},
    "dcim.inventoryitem": {"component": "@dcim.interface"},
    "dcim.inventoryitemtemplate": {"component": "@dcim.interfacetemplate"},
    "dcim.macaddress": {"mac_address": "02:00:00:00:00:01", "assigned_object": "@dcim.interface"},
    "dcim.rackreservation": {"units": [20, 21]},
    "extras.bookmark": {"object": "@dcim.device"},
    "extras.configcontext": {"data": {"ntp": "192.0.2.123"}},
    "extras.customfield": {"type": "select"},
    "extras.customfieldchoiceset": {"extra_choices": [["gold", "Gold"]]},
    "extras.eventrule": {"enabled": False, "event_types": ["object_created"], "action_object": "@extras.webhook"},
    "extras.imageattachment": {"parent": "@dcim.rack"},
    "extras.journalentry": {"assigned_object": "@dcim.device"},
    "extras.notification": {"object": "@dcim.site", "event_type": "object_updated"},
    "extras.savedfilter": {"parameters": {"status": ["active"]}},
    "extras.subscription": {"object": "@dcim.device"},
    "extras.tableconfig": {"table": "DeviceTable", "columns": ["name"], "ordering": ["name"]},
    "extras.webhook": {"payload_url": "http://webhook.invalid/"},
    "ipam.aggregate": {"prefix": "192.0.2.0/24"},
    "ipam.asnrange": {"end": 9},
    "ipam.fhrpgroupassignment": {"interface": "@dcim.interface"},
    "ipam.ipaddress": {"address": "192.0.2.1/24", "assigned_object": "@dcim.interface"},
    "ipam.iprange": {"start_address": "192.0.2.100/24", "end_address": "192.0.2.110/24"},
    "ipam.prefix": {"prefix": "192.0.2.0/24", "scope": "@dcim.site"},
    "ipam.service": {"parent": "@dcim.device", "port_mappings": ["tcp/22"]},
    "ipam.servicetemplate": {"port_mappings": ["tcp/22"]},
    "ipam.vlan": {"site": None},
    "ipam.vlangroup": {"scope": "@dcim.site"},
    "tenancy.contactassignment": {"object": "@dcim.device"},
    "users.objectpermission": {"actions": ["view"]},
    "virtualization.cluster": {"scope": "@dcim.site"},
    "virtualization.vminterface": {"mode": "tagged"},
    "vpn.ipsecproposal": {"encryption_algorithm": "aes-128-cbc"},
    "vpn.l2vpntermination": {"assigned_object": "@ipam.vlan"},
    "vpn.tunneltermination": {"termination": "@virtualization.vminterface"},
    "wireless.wirelesslan": {"scope": "@dcim.location"},
}


def write_image() -> str:
    """Creates the file of the image attachment, and returns its name."""
    path = Path(import_module("django.conf").settings.MEDIA_ROOT) / "rack.png"
    path.parent.mkdir(exist_ok=True)
    import_module("PIL.Image").new("RGB", (1, 1)).save(path)
    return path.name


class Sample:
    """Creates the data set in an empty database. `first` has the object to delete for each kind."""

    def __init__(self, kinds: list[Any]) -> None:
        self._counts: Counter[str] = Counter()
        self._labels = [kind._meta.label_lower for kind in kinds]
        self._type_of = model("contenttypes.contenttype").objects.get_for_model
        self.first: dict[str, Any] = {"contenttypes.contenttype": self._type_of(model("dcim.device"))}
        self._connect()
        self._lay_cables()
        self._attach_files()
        for label in self._labels:
            self._the(label)
        for label in self._labels:
            self._enrich(label)
        # Some models copy values from others whenever they are saved, which a deletion may cause.
        for label in self._labels:
            self._update(label)

    def _the(self, label: str) -> Any:
        return self.first.get(label) or self._create(label)

    def _assign(self, instance: Any, values: dict[str, Any]) -> None:
        for name, value in values.items():
            setattr(instance, name, self._the(value[1:]) if isinstance(value, str) and value[:1] == "@" else value)

    def _update(self, label: str, **values: Any) -> None:
        instance = model(label).objects.get(pk=self._the(label).pk)
        self._assign(instance, values)
        instance.save()
        self.first[label] = instance

    def _create(self, label: str, **values: Any) -> Any:
        instance = model(label)()
        self._counts[label] += 1
        given = VALUES.get(label, {}) | values
        self._assign(instance, given)
        for field in instance._meta.fields:
            is_set = field.name in given or getattr(instance, field.attname) not in (None, "")
            if field.editable and not is_set and not field.name.startswith("_"):
                self._assign(instance, self._generated(label, field))
        instance.full_clean()
        instance.save()
        self.first.setdefault(label, instance)
        return instance

    def _generated(self, label: str, field: Any) -> dict[str, Any]:
        if field.is_relation:
            target = field.related_model._meta.label_lower
            is_unwanted = field.name in UNFILLED or target == label or target not in self._labels
            return {} if field.null and is_unwanted else {field.name: f"@{target}"}
        if field.blank and field.name not in ("name", "label", "description"):
            return {}
        if field.choices:
            return {field.name: field.flatchoices[0][0]}
        number = self._counts[label]
        return {field.name: f"{label.partition('.')[2]}_{number}" if field.empty_strings_allowed else number}

    def _connect(self) -> None:
        self._update("dcim.interface", primary_mac_address="@dcim.macaddress")
        self._update("dcim.interface", lag=self._create("dcim.interface", type="lag"))
        virtual = self._create("dcim.interface", type="virtual", parent="@dcim.interface")
        self._create("circuits.virtualcircuittermination", interface=virtual)
        self._create("dcim.interface", bridge="@dcim.interface", module="@dcim.module")
        self._update("dcim.device", primary_ip4="@ipam.ipaddress", oob_ip="@ipam.ipaddress")
        self._update("dcim.virtualdevicecontext", primary_ip4="@ipam.ipaddress")
        self._update("dcim.device", virtual_chassis="@dcim.virtualchassis", vc_position=1, vc_priority=5)
        outside = {"assigned_object": "@virtualization.vminterface", "nat_inside": "@ipam.ipaddress"}
        address = self._create("ipam.ipaddress", address="192.0.2.2/24", **outside)
        self._update("virtualization.virtualmachine", primary_ip4=address)
        self._create("ipam.ipaddress", address="192.0.2.3/24", assigned_object="@ipam.fhrpgroup")
        self._the("ipam.prefix")
        self._create("ipam.prefix", prefix="192.0.2.0/25", scope="@dcim.region")
        blade_type = self._create("dcim.devicetype", subdevice_role="child", u_height=0)
        blade = self._create("dcim.device", device_type=blade_type, position=None, face=None, serial="SN-0002")
        self._update("dcim.devicebay", installed_device=blade)
        self._the("dcim.interfacetemplate")
        self._create("dcim.interfacetemplate", device_type=None, module_type="@dcim.moduletype")
        self._create("dcim.modulebay", module="@dcim.module")
        self._create("dcim.porttemplatemapping")

    def _lay_cables(self) -> None:
        self._create("dcim.portmapping")
        blade = self._the("dcim.devicebay").installed_device
        far_end = self._create("circuits.circuittermination"), self._create("dcim.interface", device=blade)
        for near, far in (
            (self._the("dcim.interface"), self._the("dcim.frontport")),
            (self._the("dcim.rearport"), far_end[0]),
            (self._create("circuits.circuittermination", term_side="Z"), far_end[1]),
            (self._the("dcim.consoleport"), self._the("dcim.consoleserverport")),
            (self._the("dcim.powerport"), self._the("dcim.powerfeed")),
            (self._the("dcim.poweroutlet"), self._create("dcim.powerport", device=blade)),
        ):
            self._create("dcim.cable", a_terminations=[near], b_terminations=[far])
        radios = [self._create("dcim.interface", type="ieee802.11ac", device=it) for it in ("@dcim.device", blade)]
        self._create("wireless.wirelesslink", interface_a=radios[0], interface_b=radios[1], ssid="backhaul")

    def _attach_files(self) -> None:
        self._create("extras.imageattachment", image=write_image())
        content = {"size": 1, "hash": "0" * 64, "data": b"x", "last_updated": "2020-01-01T00Z"}
        self._create("core.datafile", source="@core.datasource", path="export.txt", **content)
        self._update("extras.exporttemplate", data_source="@core.datasource", data_file="@core.datafile")

    def _enrich(self, label: str) -> None:
        instance = self._the(label)
        for field in instance._meta.many_to_many:
            target = self.first.get(field.related_model._meta.label_lower)
            # A tag that has object types is restricted to those.
            if target and label != "extras.tag":
                getattr(instance, field.name).add(target)
        if hasattr(instance, "custom_field_data"):
            custom_field = self._the("extras.customfield")
            custom_field.object_types.add(self._type_of(instance))
            self._update(label, custom_field_data={custom_field.name: "gold"})
        if hasattr(instance, "journal_entries"):
            self._create("extras.journalentry", assigned_object=instance)
        if hasattr(instance, "contacts") and hasattr(instance, "get_contacts") and label != "dcim.device":
            self._create("tenancy.contactassignment", object=instance)
        if hasattr(instance, "get_descendants") and label != "dcim.modulebay":
            self._create(label, parent=self._create(label, parent=instance))
