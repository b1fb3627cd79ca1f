# Refuses a package with which apt would succeed and leave the old program installed.
- name: Read the new and the installed package
  ansible.builtin.command:
    argv: "{{ item }}"
  loop:
    - [dpkg-deb, --show, "{{ strongroom_package_file }}"]
    - [dpkg-query, --show, strongroom]
    - [dpkg-deb, --info, "{{ strongroom_package_file }}", md5sums]
    - [dpkg-query, --control-show, strongroom, md5sums]
  register: strongroom_packages
  check_mode: false
  changed_when: false
  failed_when: false

- name: Compare the packages
  vars:
    # The name and the version.
    strongroom_offered: "{{ strongroom_packages.results[0].stdout.split() }}"
    strongroom_installed: "{{ strongroom_packages.results[1].stdout.split() }}"
    strongroom_offered_files: "{{ strongroom_packages.results[2] }}"
    strongroom_installed_files: "{{ strongroom_packages.results[3] }}"
  block:
    - name: Require the package strongroom
      ansible.builtin.fail:
        msg: >-
          strongroom_artifact is {{ strongroom_artifact }}, which is
          {{ 'the package ' ~ strongroom_offered[0] if strongroom_offered else 'not a Debian package' }}.
          Point it at strongroom_VERSION_ARCH.deb.
      when: strongroom_offered[:1] != ['strongroom']

    # A package that was removed but not purged has a version and no files.
    - name: Refuse another build of the installed version
      ansible.builtin.fail:
        msg: >-
          {{ strongroom_artifact }} has the installed version, {{ strongroom_offered[1] }}, but other files,
          so apt would not install it. Build it with a higher revision: deploy/packages/build.sh --revision N
      when:
        - strongroom_offered == strongroom_installed
        - strongroom_installed_files.rc == 0
        - strongroom_offered_files.stdout != strongroom_installed_files.stdout
