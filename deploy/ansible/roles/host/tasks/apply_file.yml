# Copies the configuration file to `strongroom_target`, and applies it there.
- name: Copy and apply the configuration file
  delegate_to: "{{ strongroom_target.host }}"
  become: true
  vars:
    strongroom_file: "{{ strongroom_target.config_dir }}/strongroom.toml"
    # Check mode plans with a temporary copy. It is in the same directory, where relative paths start.
    strongroom_needs_copy: "{{ ansible_check_mode and strongroom_file_copy is changed }}"
    # The file may name a host that has not joined, since check mode joins none.
    strongroom_can_apply: >-
      {{ not ansible_check_mode
         or ansible_play_hosts | map('extract', hostvars) | selectattr('strongroom_is_joining', 'defined')
            | selectattr('strongroom_is_joining') | length == 0 }}
  block:
    # The file may contain a webhook's URL. The module's own diff has no secrets.
    - name: Copy the configuration file
      ansible.builtin.copy:
        src: "{{ strongroom_config }}"
        dest: "{{ strongroom_file }}"
        owner: "{{ strongroom_target.user }}"
        mode: "0600"
      diff: false
      register: strongroom_file_copy

    - name: Make a temporary copy for the plan
      ansible.builtin.copy:
        src: "{{ strongroom_config }}"
        dest: "{{ strongroom_file }}.plan"
        owner: "{{ strongroom_target.user }}"
        mode: "0600"
      check_mode: false
      changed_when: false
      diff: false
      when: strongroom_needs_copy and strongroom_can_apply

    - name: Apply the configuration file
      strongroom.cluster.apply:
        executable: "{{ strongroom_target.executable }}"
        room: "{{ strongroom_target.room }}"
        path: "{{ strongroom_file }}{{ '.plan' if strongroom_needs_copy else '' }}"
        prune: "{{ strongroom_prune }}"
      become: true
      become_user: "{{ strongroom_target.user }}"
      when: strongroom_can_apply
  always:
    - name: Delete the temporary copy
      ansible.builtin.file:
        path: "{{ strongroom_file }}.plan"
        state: absent
      check_mode: false
      changed_when: false
      diff: false
      when: strongroom_needs_copy
