# meta/argument_specs.yml describes every variable.
strongroom_bootstrap: false
strongroom_name: "{{ inventory_hostname_short }}"
strongroom_address: "{{ ansible_host | default(inventory_hostname) }}"
strongroom_listen_ip: 0.0.0.0
strongroom_coordinator_port: 7411
strongroom_depot_port: 7500
strongroom_health: ""
strongroom_init_args: []
strongroom_join_args: []
strongroom_root_key: "{{ strongroom_operator.room }}/up/coordinator/root/root-key.pem"
strongroom_prune: false
strongroom_wait_timeout: 600

strongroom_install: package
strongroom_user: "{{ strongroom_packaged.user }}"
strongroom_executable: "{{ strongroom_packaged.executable }}"
strongroom_room: "{{ strongroom_packaged.room }}"
strongroom_config_dir: "{{ strongroom_packaged.config_dir }}"
strongroom_status_command: systemctl is-active --quiet strongroom
strongroom_restart_command: systemctl restart strongroom
