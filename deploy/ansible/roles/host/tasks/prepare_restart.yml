- name: Prepare the restart as an operator
  delegate_to: "{{ strongroom_operator.host }}"
  become: true
  become_user: "{{ strongroom_operator.user }}"
  vars:
    strongroom_members: "{{ (strongroom_listing.stdout | from_json).members }}"
    strongroom_other_voters: >-
      {{ strongroom_members | selectattr('part', 'eq', 'voter') | map(attribute='name')
         | reject('eq', strongroom_host_name) }}
    strongroom_state_file: >-
      {{ strongroom_operator.room }}/before-upgrade-{{ now(true, '%F') }}-{{ strongroom_artifact_file.stat.checksum[:8] }}.state
  when: "'coordinator' in strongroom_roles"
  block:
    - name: List the coordinator members
      ansible.builtin.command:
        argv: "{{ strongroom_operator_command + ['coordinator', 'members', '--json'] }}"
      register: strongroom_listing
      check_mode: false
      changed_when: false

    - name: Require that the other members are ready
      strongroom.cluster.wait_for_host:
        executable: "{{ strongroom_operator.executable }}"
        room: "{{ strongroom_operator.room }}"
        name: "{{ item }}"
        roles: [coordinator]
        wait_timeout: "{{ strongroom_wait_timeout }}"
      loop: "{{ strongroom_other_voters }}"

    - name: Back up the cluster state
      ansible.builtin.command:
        argv: "{{ strongroom_operator_command + ['coordinator', 'backup', '--out', strongroom_state_file] }}"
        creates: "{{ strongroom_state_file }}"

    - name: Transfer leadership to another member
      ansible.builtin.command:
        argv: "{{ strongroom_operator_command + ['coordinator', 'transfer', strongroom_other_voters[0]] }}"
      changed_when: true
      when:
        - strongroom_other_voters | length > 0
        - strongroom_host_name in strongroom_members | selectattr('leads') | map(attribute='name')
