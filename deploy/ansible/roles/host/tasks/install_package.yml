- name: Install the package and configure its unit
  become: true
  block:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ strongroom_artifact }}"
        dest: /var/cache/strongroom.deb
        mode: "0644"
      diff: false
      register: strongroom_package_copy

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

    # In check mode, a new package has not reached the host.
    - name: Install the package
      ansible.builtin.apt:
        deb: /var/cache/strongroom.deb
      when: not (ansible_check_mode and strongroom_package_copy is changed)

    - name: Enable the unit
      ansible.builtin.systemd_service:
        name: strongroom
        enabled: true
        daemon_reload: "{{ strongroom_outdated or strongroom_drop_in is changed }}"
      when: not (ansible_check_mode and strongroom_package_copy is changed)
