- name: Copy the program
  ansible.builtin.copy:
    src: "{{ strongroom_artifact }}"
    dest: "{{ strongroom_executable }}"
    mode: "0755"
  become: true
  diff: false

- name: Create the room
  ansible.builtin.file:
    path: "{{ strongroom_room }}"
    state: directory
    owner: "{{ strongroom_user }}"
    mode: "0700"
  become: true
