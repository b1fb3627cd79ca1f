"""Ansible module for `strongroom apply`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule  # type: ignore[import-not-found]

from ..module_utils.cli import CONNECTION_OPTIONS, flags, require_success, run

DOCUMENTATION = r"""
module: apply
short_description: Make a Strongroom installation match a TOML file
description:
  - Runs C(strongroom apply), and reports a change only if the installation differed from the file.
  - Check mode runs C(apply --plan), which fails where the real run would. Diff mode lists the changes.
author: The Strongroom maintainers
extends_documentation_fragment: [strongroom.cluster.connection]
options:
  path:
    description: The file, on the managed host. The command runs in the file's directory.
    type: path
    required: true
  prune:
    description: Also remove what the file lacks, without confirmation. Snapshots are kept.
    type: bool
    default: false
  policy_key:
    description: The key file that signed the policy lock, to change the residency rules of a locked source.
    type: path
  agent:
    description: The directory of a stand-alone agent on this host.
    type: path
"""

EXAMPLES = r"""
- name: Apply the configuration
  strongroom.cluster.apply:
    path: /etc/strongroom/strongroom.toml
"""

RETURN = r"""
changes:
  description: The changes, each with C(action), C(object) and C(settings).
  returned: success
  type: list
  elements: dict
waiting:
  description: The parts of the file that wait for another host, each with the next step.
  returned: success
  type: list
  elements: str
kept:
  description: What the file lacks, and was kept.
  returned: success
  type: list
  elements: str
residency:
  description: The effects on the sources whose residency rules change.
  returned: success
  type: list
  elements: dict
rc:
  description: The command's exit code.
  returned: always
  type: int
error:
  description: The error, with C(code), C(message), C(causes) and C(next).
  returned: failure
  type: dict
"""


def describe(changes: list[dict[str, Any]]) -> str:
    """The changes as text, for diff mode."""
    lines = []
    for change in changes:
        lines.append(f"{change['action']} {change['object']}")
        lines += [f"    {it['key']}: {it['before']} -> {it['after']}" for it in change["settings"]]
    return "\n".join(lines)


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            **CONNECTION_OPTIONS,
            "path": {"type": "path", "required": True},
            "prune": {"type": "bool", "default": False},
            "policy_key": {"type": "path", "no_log": False},
            "agent": {"type": "path"},
        },
        supports_check_mode=True,
    )
    params = module.params
    path = Path(params["path"]).absolute()
    options = {
        "plan": module.check_mode,
        "prune": params["prune"],
        "yes": params["prune"],
        "policy-key": params["policy_key"],
        "agent": params["agent"],
    }
    applied = require_success(module, run(module, "apply", [*flags(options), str(path)], cwd=str(path.parent)))
    result = {key: applied[key] for key in ("changes", "waiting", "kept", "residency")}
    if applied["changes"]:
        result["diff"] = {"prepared": describe(applied["changes"])}
    module.exit_json(changed=bool(applied["changes"]), rc=0, **result)


if __name__ == "__main__":
    main()
