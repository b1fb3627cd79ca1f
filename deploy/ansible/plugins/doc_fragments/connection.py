"""Documentation of the options that all modules share."""


class ModuleDocFragment:
    DOCUMENTATION = r"""
options:
  executable:
    description: The C(strongroom) program, as a path or as a name in E(PATH).
    type: path
    default: strongroom
  room:
    description: The directory of the installation on this host. The default is the user's data directory.
    type: path
  endpoints:
    description: Addresses of coordinator members, as C(HOST:PORT), to use instead of a room.
    type: list
    elements: str
  identity:
    description: The directory with the operator's certificate and key.
    type: path
  timeout:
    description: How long a command waits for the cluster, such as V(2m). The default is 30 seconds.
    type: str
"""
