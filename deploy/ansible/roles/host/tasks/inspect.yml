- name: Require one first host
  ansible.builtin.fail:
    msg: The group strongroom_first must have exactly one host.
  when: groups.strongroom_first | default([]) | length != 1

- name: Require one host at a time
  ansible.builtin.fail:
    msg: "This role restarts hosts. Set `serial: 1` in the play."
  when: ansible_play_batch | length != 1

- name: Require the paths of the package
  ansible.builtin.fail:
    msg: "The package fixes the user, the executable and the room. To change them, set `strongroom_install: binary`."
  when:
    - strongroom_install == 'package'
    - strongroom_user != strongroom_packaged.user
      or strongroom_executable != strongroom_packaged.executable
      or strongroom_room != strongroom_packaged.room

- name: Require a valid health address
  ansible.builtin.fail:
    msg: strongroom_health is {{ strongroom_health }}. Give an IP address and a port, such as 127.0.0.1:7412.
  when: strongroom_health | string is not match('^(([0-9.]+|\[[0-9a-fA-F:.]+\]):[0-9]+)?$')

- name: Read the checksum of the release
  ansible.builtin.stat:
    path: "{{ strongroom_artifact }}"
    follow: true
    get_mime: false
  delegate_to: localhost
  vars:
    ansible_become: false
  register: strongroom_artifact_file

- name: Require the release
  ansible.builtin.fail:
    msg: strongroom_artifact is {{ strongroom_artifact }}, which is not a file on the control node.
  when: strongroom_artifact_file.stat.checksum is not defined

- name: Require the configuration file
  ansible.builtin.fail:
    msg: strongroom_config is {{ strongroom_config }}, which is not a file on the control node.
  when: strongroom_config is not file

- name: Check whether the host is in a cluster
  ansible.builtin.stat:
    path: "{{ strongroom_settings_file }}"
  become: true
  register: strongroom_settings

- name: Refuse to create a cluster by accident
  ansible.builtin.fail:
    msg: >-
      {{ strongroom_room }} holds no first host. To create a new cluster, set strongroom_bootstrap=true.
      If the first host was lost, see docs/runbooks/region-loss.md instead.
  when: strongroom_is_first and not strongroom_settings.stat.exists and not strongroom_bootstrap | bool

# The filter fails if the file lacks the site. As a fact, it does so before the host is changed.
- name: Read the site of a new host from the configuration file
  ansible.builtin.set_fact:
    strongroom_site_options: "{{ lookup('file', strongroom_config) | strongroom.cluster.site_options(strongroom_site) }}"
  when: not strongroom_settings.stat.exists

- name: Read with which release and settings the service was started
  ansible.builtin.stat:
    path: "{{ strongroom_config_dir }}/deployed"
  become: true
  register: strongroom_deployed

- name: Check whether the service is running
  ansible.builtin.command: "{{ strongroom_status_command }}"
  become: true
  register: strongroom_service
  check_mode: false
  changed_when: false
  failed_when: false

- name: Read the settings of a host that has joined
  ansible.builtin.slurp:
    src: "{{ strongroom_settings_file }}"
  become: true
  register: strongroom_joined
  when: strongroom_settings.stat.exists and not strongroom_is_first

- name: Find the roles that the host has yet to join with
  ansible.builtin.set_fact:
    strongroom_new_roles: "{{ [] if strongroom_is_first else strongroom_roles | reject('in', strongroom_roles_line) }}"
  vars:
    strongroom_roles_line: "{{ strongroom_joined.content | default('') | b64decode | regex_findall('(?m)^roles *=[^]]*') | join }}"

- name: Decide what the host needs
  ansible.builtin.set_fact:
    strongroom_is_new: "{{ not strongroom_settings.stat.exists }}"
    strongroom_is_joining: "{{ not strongroom_settings.stat.exists or strongroom_new_roles | length > 0 }}"
    strongroom_running: "{{ strongroom_settings.stat.exists and strongroom_service.rc == 0 }}"
    strongroom_outdated: >-
      {{ strongroom_new_roles | length > 0
         or strongroom_deployed.stat.checksum | default('') != strongroom_fingerprint | hash('sha1') }}
