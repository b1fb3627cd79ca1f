- name: Report the join
  ansible.builtin.debug:
    msg: >-
      {{ strongroom_host_name }} would join at site {{ strongroom_site }}
      ({{ strongroom_site_options | join(' ') if strongroom_is_new else 'keeping its other roles' }})
      as {{ strongroom_new_roles | join(', ') }}
  changed_when: true
  when: ansible_check_mode

- name: Join with a token from the first host
  when: not ansible_check_mode
  become: true
  vars:
    strongroom_token_command: >-
      {{ strongroom_operator_command
         + ['token', '--site', strongroom_site, '--name', strongroom_host_name, '--roles', strongroom_new_roles | join(',')]
         + (['--root-key', strongroom_root_key] if 'coordinator' in strongroom_new_roles and strongroom_root_key else []) }}
  block:
    # An interrupted join must be repeated with the same token, which is valid for an hour.
    - name: Look for the token of an interrupted join
      ansible.builtin.find:
        paths: "{{ strongroom_config_dir }}"
        patterns: join.token
        age: -1h
      register: strongroom_saved_token

    - name: Get a new token
      when: strongroom_saved_token.matched == 0
      block:
        - name: Create the site
          ansible.builtin.command:
            argv: "{{ strongroom_operator_command + ['site', 'add', strongroom_site, '--json'] + strongroom_site_options }}"
          delegate_to: "{{ strongroom_operator.host }}"
          become: true
          become_user: "{{ strongroom_operator.user }}"
          register: strongroom_site_added
          changed_when: strongroom_site_added.rc == 0 and (strongroom_site_added.stdout | from_json).founded | length > 0
          when: strongroom_is_new

        # The errors of the next task are hidden with its output.
        - name: Check that a token can be created
          ansible.builtin.command:
            argv: "{{ strongroom_token_command + ['--plan'] }}"
          delegate_to: "{{ strongroom_operator.host }}"
          become: true
          become_user: "{{ strongroom_operator.user }}"
          changed_when: false

        - name: Create the token
          ansible.builtin.command:
            argv: "{{ strongroom_token_command + ['--json'] }}"
          delegate_to: "{{ strongroom_operator.host }}"
          become: true
          become_user: "{{ strongroom_operator.user }}"
          register: strongroom_token
          changed_when: true
          no_log: true

        - name: Copy the token to the host
          ansible.builtin.copy:
            content: "{{ (strongroom_token.stdout | from_json).token }}"
            dest: "{{ strongroom_config_dir }}/join.token"
            owner: "{{ strongroom_user }}"
            mode: "0600"
          diff: false
          no_log: true

    - name: Make the next run restart the host if this one is interrupted
      ansible.builtin.file:
        path: "{{ strongroom_config_dir }}/deployed"
        state: absent

    - name: Join
      ansible.builtin.command:
        argv: "{{ [strongroom_executable, 'join', strongroom_config_dir ~ '/join.token'] + strongroom_options }}"
      changed_when: true
      vars:
        # `join` refuses the options of a role that the host lacks.
        strongroom_options: >-
          {{ ['--room=' ~ strongroom_room, '--address=' ~ strongroom_address]
             + (['--listen=' ~ strongroom_listen_ip ~ ':' ~ strongroom_coordinator_port]
                if 'coordinator' in strongroom_new_roles else [])
             + (['--depot-listen=' ~ strongroom_listen_ip ~ ':' ~ strongroom_depot_port]
                if 'depot' in strongroom_new_roles else [])
             + (strongroom_join_args if strongroom_is_new or 'depot' in strongroom_new_roles else []) }}
      become: true
      become_user: "{{ strongroom_user }}"

    - name: Delete the token
      ansible.builtin.file:
        path: "{{ strongroom_config_dir }}/join.token"
        state: absent
