"""Ansible module for `strongroom backup`."""

from __future__ import annotations

import time
from datetime import datetime
from typing import Any

from ansible.module_utils.basic import AnsibleModule  # type: ignore[import-not-found]

from ..module_utils.cli import CONNECTION_OPTIONS, flags, require_success, run

DOCUMENTATION = r"""
module: backup
short_description: Take a Strongroom snapshot of a source or a recovery set
description:
  - Runs C(strongroom backup). The task fails unless the snapshot is complete and has the copies that its policy
    requires.
  - Check mode takes no snapshot. It checks that the source or set is registered, and does not connect to a source.
author: The Strongroom maintainers
extends_documentation_fragment: [strongroom.cluster.connection]
options:
  source:
    description: The name of a registered source. Either this or O(set) is required.
    type: str
  set:
    description: The name of a recovery set.
    type: str
  max_age:
    description:
      - Take no snapshot if the source has a complete and protected one that is at most this many seconds old,
        whatever its tags. This makes the task idempotent.
      - It can't be combined with O(set) or O(full).
    type: int
  snapshot_tags:
    description: Tags for the new snapshot.
    type: list
    elements: str
    default: []
  full:
    description: Store everything again, which starts a new chain.
    type: bool
"""

EXAMPLES = r"""
- name: Back up the CMDB, unless that was done in the last ten minutes
  strongroom.cluster.backup:
    source: cmdb
    max_age: 600
"""

RETURN = r"""
snapshot:
  description: The ID of the new snapshot, or of the one that satisfies O(max_age).
  returned: if there is one, also with the exit codes 3 and 4
  type: str
summary:
  description: The command's summary, a C(strongroom.backup) or C(strongroom.set-backup) document.
  returned: if a snapshot was taken
  type: dict
rc:
  description: The command's exit code. 3 means incomplete, and 4 means stored but not yet protected.
  returned: always
  type: int
error:
  description: The error, with C(code), C(message), C(causes) and C(next).
  returned: failure
  type: dict
"""


def recent_snapshot(snapshots: list[dict[str, Any]], max_age: int) -> str | None:
    """The newest complete and protected snapshot that is at most `max_age` seconds old."""
    for snapshot in sorted(snapshots, key=lambda it: it["sequence"], reverse=True):
        age = time.time() - datetime.fromisoformat(snapshot["started"]).timestamp()
        if snapshot["complete"] and snapshot["protected"] and 0 <= age <= max_age:
            return str(snapshot["snapshot"])
    return None


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            **CONNECTION_OPTIONS,
            "source": {"type": "str"},
            "set": {"type": "str"},
            "max_age": {"type": "int"},
            "snapshot_tags": {"type": "list", "elements": "str", "default": []},
            "full": {"type": "bool"},
        },
        required_one_of=[("source", "set")],
        mutually_exclusive=[("source", "set"), ("max_age", "set"), ("max_age", "full")],
        supports_check_mode=True,
    )
    params = module.params
    if params["set"]:
        require_success(module, run(module, "set ls", ["--", params["set"]]))
        subject = flags({"set": params["set"]})
    else:
        # This also refuses a URL, which `backup` would register as a new source.
        subject = ["--", params["source"]]
        snapshots = require_success(module, run(module, "snapshots", subject))
        if params["max_age"] is not None and (recent := recent_snapshot(snapshots, params["max_age"])):
            module.exit_json(changed=False, rc=0, snapshot=recent)
    if module.check_mode:
        module.exit_json(changed=True, rc=0)

    tags = [f"--tag={tag}" for tag in params["snapshot_tags"]]
    outcome = run(module, "backup", [*tags, *flags({"full": params["full"]}), *subject])
    result = {}
    if summary := outcome.document:
        result = {"changed": True, "summary": summary, "snapshot": summary["id" if params["set"] else "snapshot"]}
    require_success(module, outcome, **result)
    module.exit_json(rc=0, **result)


if __name__ == "__main__":
    main()
