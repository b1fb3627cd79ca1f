- name: Inspect the host
  ansible.builtin.import_tasks: inspect.yml

# This comes before the installation, so that a host keeps its release if the cluster is not ready.
- name: Prepare the cluster for a restart
  ansible.builtin.include_tasks: prepare_restart.yml
  when: strongroom_running and strongroom_outdated

- name: Create the configuration directory
  ansible.builtin.file:
    path: "{{ strongroom_config_dir }}"
    state: directory
    mode: "0755"
  become: true

- name: Write the service's environment
  ansible.builtin.template:
    src: host.env.j2
    dest: "{{ strongroom_config_dir }}/host.env"
    mode: "0644"
  become: true

- name: Install Strongroom
  ansible.builtin.include_tasks: install_{{ strongroom_install }}.yml

# In check mode, the user may not exist yet, so no task can become it.
- name: Report the new cluster
  ansible.builtin.debug:
    msg: "{{ strongroom_host_name }} would create a cluster ({{ strongroom_site_options | join(' ') }})"
  changed_when: true
  when: strongroom_is_first and strongroom_is_new and ansible_check_mode

- name: Create the cluster
  ansible.builtin.command:
    argv: "{{ [strongroom_executable, 'init'] + strongroom_options + strongroom_site_options + strongroom_init_args }}"
    creates: "{{ strongroom_settings_file }}"
    # With a pipe as its input, `init` does not prompt for a passphrase.
    stdin: "\n"
  vars:
    strongroom_options:
      - --room={{ strongroom_room }}
      - --site={{ strongroom_site }}
  become: true
  become_user: "{{ strongroom_user }}"
  when: strongroom_is_first and strongroom_is_new and not ansible_check_mode

- name: Join the cluster, or add roles
  ansible.builtin.include_tasks: join.yml
  when: strongroom_new_roles | length > 0

- name: Start or restart the service
  ansible.builtin.include_tasks: restart.yml
  when: strongroom_outdated or not strongroom_running
