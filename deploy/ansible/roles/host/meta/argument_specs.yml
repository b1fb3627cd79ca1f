argument_specs:
  main:
    short_description: Install, join or upgrade one Strongroom host
    description:
      - The group C(strongroom_first) holds the host that creates the cluster, which has all three roles.
      - The groups C(strongroom_coordinators), C(strongroom_depots) and C(strongroom_agents) give other hosts theirs.
      - The play must set C(serial) to 1.
    options:
      strongroom_artifact:
        description: The absolute path, on the control node, of the Debian package or of the program.
        type: path
        required: true
      strongroom_config:
        description: The absolute path, on the control node, of the file for C(strongroom apply).
        type: path
        required: true
      strongroom_site:
        description: The host's site, as the configuration file names it.
        type: str
        required: true
      strongroom_bootstrap:
        description: Allows the first host to create a new cluster if it has none.
        type: bool
        default: false
      strongroom_name:
        description: The name with which a host joins, by default its short inventory name. The first host has its site's.
        type: str
      strongroom_address:
        description: The name or IP address at which other hosts reach this one, by default C(ansible_host).
        type: str
      strongroom_listen_ip:
        description: The local IP address to listen on. Put an IPv6 address in brackets.
        type: str
        default: 0.0.0.0
      strongroom_coordinator_port:
        description: The coordinator's TCP port.
        type: int
        default: 7411
      strongroom_depot_port:
        description: The depot's UDP and TCP port.
        type: int
        default: 7500
      strongroom_health:
        description: The local address for health checks and metrics, such as C(127.0.0.1:7412). Empty disables them.
        type: str
        default: ""
      strongroom_init_args:
        description: Further arguments of C(strongroom init), such as C(--fips).
        type: list
        elements: str
        default: []
      strongroom_join_args:
        description: Further arguments of C(strongroom join), such as C(--capacity=4TB), for a new host or depot.
        type: list
        elements: str
        default: []
      strongroom_root_key:
        description:
          - The root key's path on the first host, by default where it was created. It is read when a coordinator joins.
          - If this is empty, the new member can't renew certificates.
        type: str
      strongroom_prune:
        description: Also remove what the configuration file lacks.
        type: bool
        default: false
      strongroom_wait_timeout:
        description: The number of seconds to wait for a host to become ready.
        type: int
        default: 600
      strongroom_install:
        description: V(package) installs a Debian package and enables its systemd unit. V(binary) copies the program.
        type: str
        choices: [package, binary]
        default: package
      strongroom_user:
        description: With V(binary), the existing user that runs Strongroom. The default is C(strongroom).
        type: str
      strongroom_executable:
        description: With V(binary), the program's path, in an existing directory. The default is C(/usr/bin/strongroom).
        type: path
      strongroom_room:
        description: With V(binary), the host's state directory. The default is C(/var/lib/strongroom).
        type: path
      strongroom_config_dir:
        description: The directory of C(strongroom.toml) and C(host.env). The default is C(/etc/strongroom).
        type: path
      strongroom_status_command:
        description: A command that exits with 0 if the service is running.
        type: str
        default: systemctl is-active --quiet strongroom
      strongroom_restart_command:
        description: A command that stops the service if it is running, and starts it.
        type: str
        default: systemctl restart strongroom
