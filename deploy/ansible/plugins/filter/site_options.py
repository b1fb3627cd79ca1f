"""Ansible filter that reads a site's region and jurisdiction from a configuration file."""

from __future__ import annotations

import tomllib
from collections.abc import Callable

DOCUMENTATION = r"""
name: site_options
short_description: The options of C(strongroom site add) for a site of a configuration file
description:
  - C(strongroom apply) refuses a file that names an agent which has not joined, and an agent can only join a site
    that exists. These options create the site alone.
author: The Strongroom maintainers
positional: site
options:
  _input:
    description: The text of the configuration file.
    type: str
    required: true
  site:
    description: The site's name.
    type: str
    required: true
"""

EXAMPLES = r"""
options: "{{ lookup('file', 'strongroom.toml') | strongroom.cluster.site_options('paris') }}"
"""

RETURN = r"""
_value:
  description: The options, such as C(--region=eu-west) and C(--jurisdiction=FR).
  type: list
  elements: str
"""


def site_options(text: str, site: str) -> list[str]:
    config = tomllib.loads(text)
    sites = config.get("sites", {})
    region = sites.get(site, {}).get("region")
    if region is None:
        raise ValueError(f"the configuration file has no table [sites.{site}] with a region")
    options = [f"--region={region}"]
    # Any site of a region may give its jurisdiction.
    given = [it["jurisdiction"] for it in sites.values() if it.get("region") == region and "jurisdiction" in it]
    if given:
        options.append(f"--jurisdiction={given[0]}")
        if countries := config.get("jurisdictions", {}).get(given[0]):
            options.append(f"--covers={countries if isinstance(countries, str) else ','.join(countries)}")
    return options


class FilterModule:
    def filters(self) -> dict[str, Callable[[str, str], list[str]]]:
        return {"site_options": site_options}
