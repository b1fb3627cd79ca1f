"""Ansible module that polls `strongroom status` until a host serves its roles."""

from __future__ import annotations

import time
from typing import Any

from ansible.module_utils.basic import AnsibleModule  # type: ignore[import-not-found]

from ..module_utils.cli import CONNECTION_OPTIONS, run

DOCUMENTATION = r"""
module: wait_for_host
short_description: Wait until a Strongroom host serves its roles
description:
  - A coordinator member must respond, vote, and have the leader's whole log.
  - A depot or an agent must have sent a heartbeat since the task began.
  - The module changes nothing, and also runs in check mode.
author: The Strongroom maintainers
extends_documentation_fragment: [strongroom.cluster.connection]
options:
  name:
    description: The host's name in the cluster.
    type: str
    required: true
  roles:
    description: The roles to wait for.
    type: list
    elements: str
    choices: [coordinator, depot, agent]
    required: true
  wait_timeout:
    description: The number of seconds after which the task fails.
    type: int
    default: 600
"""

EXAMPLES = r"""
- name: Wait for Paris after a reboot
  strongroom.cluster.wait_for_host:
    name: paris
    roles: [coordinator, depot]
"""

RETURN = ""

POLL_INTERVAL_S = 1
# For each role, its list in the status document.
LISTS = {"coordinator": "members", "depot": "depots", "agent": "agents"}


def problem(status: dict[str, Any], name: str, role: str, waited_ms: float) -> str | None:
    """Why the host does not serve the role yet."""
    entry = next((it for it in status[LISTS[role]] if it["name"] == name), None)
    if entry is None:
        return f"the cluster has no {role} {name}"
    if role == "coordinator":
        if entry["role"] is None:
            return f"coordinator {name} does not respond"
        if entry["part"] != "voter" or entry["behind"]:
            return f"coordinator {name} is a {entry['part']}, and {entry['behind']} log entries behind"
        return None
    # A host counts as up for a while after it has stopped, so only a new heartbeat proves that it runs.
    silent_ms = entry["silent_ms" if role == "depot" else "heard_ago_ms"]
    if entry["liveness"] != "up" or silent_ms is None or silent_ms > waited_ms:
        return f"{role} {name} has sent no heartbeat"
    return None


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            **CONNECTION_OPTIONS,
            "name": {"type": "str", "required": True},
            "roles": {"type": "list", "elements": "str", "choices": list(LISTS), "required": True},
            "wait_timeout": {"type": "int", "default": 600},
        },
        supports_check_mode=True,
    )
    name, roles, limit = (module.params[key] for key in ("name", "roles", "wait_timeout"))
    start = time.monotonic()
    while True:
        waited = time.monotonic() - start
        # The exit code also covers the sources, whose state does not matter here.
        outcome = run(module, "status", [])
        if outcome.document is None:
            problems = [outcome.reason()]
        else:
            problems = [found for role in roles if (found := problem(outcome.document, name, role, waited * 1000))]
        if not problems:
            module.exit_json(changed=False)
        if time.monotonic() - start >= limit:
            module.fail_json(msg=f"{name} is not ready after {limit} s: {'; '.join(problems)}")
        time.sleep(POLL_INTERVAL_S)


if __name__ == "__main__":
    main()
