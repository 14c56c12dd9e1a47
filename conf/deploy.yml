---
# Rolls out cluster.toml. In the directory of `znoded init`: ansible-playbook deploy.yml [--check]
#   -e restore=BACKUP [-e identity=FILE]   restore onto members without data
#   -e bootstrap=true                      start empty, although the cluster was deployed before
#   -e force=true                          install over a newer bundle or a hand edit, or without a quorum of claims
- name: Check that there is an inventory, since Ansible reports success for no hosts
  # --limit would skip localhost, so then the pattern itself fails.
  hosts: "{{ 'localhost' if ansible_limit is undefined else groups.members | mandatory(advice) + ['all'] }}"
  gather_facts: false
  vars: {advice: Run this playbook in its own directory.}
  tasks:
    - name: Look for the members
      ansible.builtin.assert: {that: groups.members is defined, fail_msg: "{{ advice }}", quiet: true}

- name: Read cluster.toml
  hosts: all
  gather_facts: false
  any_errors_fatal: true
  run_once: true
  tasks:
    - name: List the servers
      ansible.builtin.command: >-
        znoded rollout begin {{ playbook_dir | quote }} {{ inventory_dir | quote }} {{ profile | quote }}
        {{ '--check' if ansible_check_mode else '' }}
      delegate_to: localhost
      become: false
      check_mode: false
      changed_when: false
      register: begun
    - name: Compare the directory with cluster.toml
      ansible.builtin.command: znoded init {{ playbook_dir | quote }} --update --dry-run
      when: ansible_check_mode
      delegate_to: localhost
      become: false
      check_mode: false
      register: compared
      changed_when: not compared.stdout.endswith('is up to date')
    - name: Show the difference
      ansible.builtin.debug: {msg: "{{ compared.stdout_lines + begun.stderr_lines }}"}
      when: ansible_check_mode
    - name: Add them to the inventory
      ansible.builtin.add_host:
        name: "{{ item.name }}"
        ansible_host: "{{ item.host | default(omit) }}"
        groups: [znoded_servers, "{{ item.group }}"]
        is_deleted: "{{ item.group == 'removed' }}"
        run: "{{ begun.stdout | from_json }}"
      loop: "{{ (begun.stdout | from_json).servers }}"
      changed_when: false

- name: Roll out
  hosts: znoded_servers
  gather_facts: false
  strategy: linear  # each step ends on all machines before the next begins
  become: true
  vars:
    patience: 120  # tries of each wait, a second apart
    stage: /var/cache/znoded-rollout
    folder: "{{ stage }}.{{ run.id }}.{{ inventory_hostname }}"
    has_folder: "{{ machine is reachable and machine is success }}"
    installer: sh {{ inventory_hostname }}/install.sh --run={{ run.id }}
    # The members that --limit leaves out. They are only claimed, by their installer alone.
    outside: "{{ run.installers | reject('in', ansible_play_hosts_all) | list }}"
    backup: "{{ restore | default('') }}"
    staged_backup: "{{ backup if backup == '' or '://' in backup else 'restore' }}"
  tasks:
    - name: Install Python
      ansible.builtin.raw: python3 -c 'import ensurepip' || { apt-get update && apt-get install -y python3-venv; }
      when: not is_deleted
      register: python
      changed_when: "'python3-venv' in python.stdout"
    - name: Use a temporary folder on each machine
      check_mode: false
      block:
        - name: Make the folder
          ansible.builtin.file: {path: "{{ folder }}", state: directory, mode: "0700"}
          ignore_unreachable: "{{ is_deleted }}"
          ignore_errors: "{{ is_deleted }}"  # such as a rebuilt machine without Python
          changed_when: false
          register: machine
        - name: Copy the program
          ansible.builtin.copy: {src: "{{ run.program }}", dest: "{{ folder }}/", mode: "0600"}
          when: has_folder and run.program != ''
          changed_when: false
          diff: false
        - name: Copy the backup
          ansible.builtin.copy:
            src: "{{ backup }}{{ '/' if backup | expanduser is directory else '' }}"
            dest: "{{ folder }}/restore"
            mode: "0600"
          when: staged_backup == 'restore' and 'members' in group_names and not is_deleted
          changed_when: false
          diff: false
        - name: Plan the steps, and take them
          ansible.builtin.include_tasks: deploy-plan.yml
      always:
        - name: Release the members outside the limit
          ansible.builtin.script:
            cmd: "{{ run.installers[item] | quote }} --run={{ run.id }} --release"
            executable: sh
          loop: "{{ peeked.results | default([]) | selectattr('rc', 'defined') | map(attribute='item') | list }}"
          delegate_to: "{{ item }}"
          run_once: true
          timeout: 90
          ignore_unreachable: true
          ignore_errors: true  # noqa: ignore-errors
          changed_when: false
        - name: Release the machine, and delete the folder
          ansible.builtin.shell: cd {{ folder }} && {{ installer }} --release; rm -rf {{ folder }}
          when: has_folder
          ignore_unreachable: true
          changed_when: false
