- name: Report the restart
  ansible.builtin.debug:
    msg: "{{ strongroom_host_name }} would be {{ 'restarted' if strongroom_running else 'started' }}"
  changed_when: true
  when: ansible_check_mode

- name: Restart the service and wait for it
  when: not ansible_check_mode
  block:
    - name: Restart the service
      ansible.builtin.command: "{{ strongroom_restart_command }}"
      become: true
      changed_when: true

    # Until `up` listens, a command on the first host would open the room itself.
    - name: Wait until the first host listens
      ansible.builtin.wait_for:
        host: "{{ strongroom_address }}"
        port: "{{ strongroom_coordinator_port }}"
        timeout: "{{ strongroom_wait_timeout }}"
      when: strongroom_is_first

    - name: Wait until the host serves its roles
      strongroom.cluster.wait_for_host:
        executable: "{{ strongroom_operator.executable }}"
        room: "{{ strongroom_operator.room }}"
        name: "{{ strongroom_host_name }}"
        roles: "{{ strongroom_roles }}"
        wait_timeout: "{{ strongroom_wait_timeout }}"
      delegate_to: "{{ strongroom_operator.host }}"
      become: true
      become_user: "{{ strongroom_operator.user }}"

    # This comes last, so that the next run finishes an interrupted upgrade.
    - name: Record the release and settings
      ansible.builtin.copy:
        content: "{{ strongroom_fingerprint }}"
        dest: "{{ strongroom_config_dir }}/deployed"
        mode: "0644"
      become: true
