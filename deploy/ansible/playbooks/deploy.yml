# The order of the groups is the order of an upgrade: coordinator members, then depots and agents.
- name: Install, join and upgrade the hosts, one at a time
  hosts: &hosts strongroom_first:strongroom_coordinators:strongroom_depots:strongroom_agents
  serial: 1
  any_errors_fatal: true
  gather_facts: false
  roles:
    - strongroom.cluster.host

# The file may need the new release on every member, so it is applied last.
- name: Apply the configuration
  hosts: *hosts
  any_errors_fatal: true
  gather_facts: false
  tags: [apply]
  tasks:
    - name: Apply the configuration file
      ansible.builtin.import_role:
        name: strongroom.cluster.host
        tasks_from: apply
