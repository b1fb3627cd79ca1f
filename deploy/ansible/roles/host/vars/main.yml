strongroom_packaged:
  user: strongroom
  executable: /usr/bin/strongroom
  room: /var/lib/strongroom
  config_dir: /etc/strongroom

strongroom_local:
  host: "{{ inventory_hostname }}"
  user: "{{ strongroom_user }}"
  executable: "{{ strongroom_executable }}"
  room: "{{ strongroom_room }}"
  config_dir: "{{ strongroom_config_dir }}"

# Commands that need an operator's identity run on the first host. `hostvars` lacks a role's defaults.
strongroom_first_host: "{{ groups.strongroom_first[0] }}"
strongroom_operator:
  host: "{{ strongroom_first_host }}"
  user: "{{ hostvars[strongroom_first_host].strongroom_user | default(strongroom_packaged.user) }}"
  executable: "{{ hostvars[strongroom_first_host].strongroom_executable | default(strongroom_packaged.executable) }}"
  room: "{{ hostvars[strongroom_first_host].strongroom_room | default(strongroom_packaged.room) }}"
  config_dir: "{{ hostvars[strongroom_first_host].strongroom_config_dir | default(strongroom_packaged.config_dir) }}"
strongroom_operator_command: ["{{ strongroom_operator.executable }}", "--room={{ strongroom_operator.room }}"]

strongroom_is_first: "{{ inventory_hostname == strongroom_first_host }}"
strongroom_host_name: "{{ strongroom_site if strongroom_is_first else strongroom_name }}"
strongroom_roles: >-
  {{ (['coordinator'] if strongroom_is_first or 'strongroom_coordinators' in group_names else [])
   + (['depot'] if strongroom_is_first or 'strongroom_depots' in group_names else [])
   + (['agent'] if strongroom_is_first or 'strongroom_agents' in group_names else []) }}

# `init` and `join` write this file last.
strongroom_settings_file: "{{ strongroom_room }}/{{ 'state/room.toml' if strongroom_is_first else 'host.toml' }}"
# Identifies the program and the settings with which the service has to run.
strongroom_fingerprint: "{{ (strongroom_artifact_file.stat.checksum ~ lookup('template', 'host.env.j2')) | hash('sha1') }}"
