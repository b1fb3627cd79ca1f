# Each host stores the connection details of its own sources. The first host then registers them.
- name: Apply the configuration on the joined hosts
  ansible.builtin.include_tasks: apply_file.yml
  vars:
    strongroom_target: "{{ strongroom_local }}"
  when: not strongroom_is_first

- name: Apply the configuration on the first host
  ansible.builtin.include_tasks: apply_file.yml
  vars:
    strongroom_target: "{{ strongroom_operator }}"
  when: inventory_hostname == ansible_play_batch[0]
