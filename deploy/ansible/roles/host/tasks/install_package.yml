- name: Install the package and configure its unit
  become: true
  vars:
    strongroom_package_file: /var/cache/strongroom.deb
    # Check mode does not copy a new package.
    strongroom_package_is_on_host: "{{ not (ansible_check_mode and strongroom_package_copy is changed) }}"
  block:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ strongroom_artifact }}"
        dest: "{{ strongroom_package_file }}"
        mode: "0644"
      diff: false
      register: strongroom_package_copy

    - name: Check the package
      ansible.builtin.import_tasks: check_package.yml
      when: strongroom_package_is_on_host

    - name: Create the unit's drop-in directory
      ansible.builtin.file:
        path: /etc/systemd/system/strongroom.service.d
        state: directory
        mode: "0755"

    - name: Give the unit its environment
      ansible.builtin.copy:
        content: |
          [Service]
          EnvironmentFile={{ strongroom_config_dir }}/host.env
        dest: /etc/systemd/system/strongroom.service.d/ansible.conf
        mode: "0644"
      register: strongroom_drop_in

    - name: Install the package
      ansible.builtin.apt:
        deb: "{{ strongroom_package_file }}"
        # The role restarts the service. Without this, the package would restart it too.
        policy_rc_d: 101
      when: strongroom_package_is_on_host

    - name: Enable the unit
      ansible.builtin.systemd_service:
        name: strongroom
        enabled: true
        daemon_reload: "{{ strongroom_outdated or strongroom_drop_in is changed }}"
      when: strongroom_package_is_on_host
