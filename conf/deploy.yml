# Rolls out cluster.toml. In the directory of `znoded init`: ansible-playbook deploy.yml [--check]
#   -e restore=BACKUP [-e identity=FILE]   restore onto members without data
#   -e bootstrap=true                      start empty, although the cluster was deployed before
#   -e force=true                          install over a newer bundle or a hand edit
- name: Generate the bundles
  hosts: all
  gather_facts: false
  any_errors_fatal: true
  vars: &vars
    patience: 120  # tries of each wait, a second apart
    stage: /var/cache/znoded-rollout
    number: "{{ inventory_hostname.split('-')[1] }}"
    with_data: "{{ ansible_play_hosts | map('extract', hostvars, ['plan', 'stdout']) | select('search', 'has data') | list }}"
    has_program: "{{ (playbook_dir ~ '/znoded.tar') is file }}"
    backup: "{{ restore | default('') if 'members' in group_names else '' }}"
    installer: sh {{ stage }}/{{ inventory_hostname }}/install.sh {{ '--force' if force | default(false) | bool else '' }}
    update: >-
      {{ installer }} --update {{ '--program ' ~ stage ~ '/znoded.tar' if has_program else '' }}
      {{ '--restore ' ~ (backup if '://' in backup else stage ~ '/restore') | quote if backup else '--bootstrap' }}
    login: --profile {{ (playbook_dir ~ '/' ~ profile) | quote }}
    live: "{{ (membership.stdout | default('{}', true) | from_json).members | default([]) }}"
    live_names: "{{ live | map(attribute='number') | map('string') | map('regex_replace', '^', 'member-') | list }}"
  tasks:
    - &generate
      name: Run znoded init --update
      command: znoded init {{ playbook_dir | quote }} --update {{ '--dry-run' if ansible_check_mode else '' }}
      <<: &here {delegate_to: localhost, become: false, check_mode: false}
      run_once: true
      register: generated
      changed_when: not generated.stdout.endswith('is up to date')
    - name: Show what it said
      debug: {msg: "{{ generated.stdout_lines + generated.stderr_lines }}"}
      run_once: true
    - name: Say what --check cannot try
      debug: {msg: "The servers are checked with the bundles from before this edit. For the new ones, run: znoded init . --update"}
      when: ansible_check_mode and generated is changed
      run_once: true
    - meta: refresh_inventory

- name: Check all servers, install keys, and start those that do not run
  hosts: members:proxies
  <<: &play {gather_facts: false, any_errors_fatal: true, become: true, vars: *vars}
  tasks:
    - name: Install Python
      raw: python3 -c 'import ensurepip' || { apt-get update && apt-get install -y python3-venv; }
      register: python
      changed_when: "'python3-venv' in python.stdout"
    - name: Copy the bundle
      shell: rm -rf {{ stage }} && mkdir -m 700 {{ stage }} && base64 -d | tar -xo -C {{ stage }}
      args: {stdin: "{{ lookup('pipe', 'tar -chf - ' ~ inventory_hostname ~ ' | base64') }}"}
      no_log: true  # it has the server's key
      <<: &probe {changed_when: false, check_mode: false}
    - name: Copy the program and any backup
      copy: {src: "{{ item.value ~ ('/' if item.value | expanduser is directory else '') }}", dest: "{{ stage }}/{{ item.key }}"}
      with_dict:
        znoded.tar: "{{ 'znoded.tar' if has_program else '' }}"
        restore: "{{ '' if '://' in backup else backup }}"
      when: item.value != ''
      diff: false
      <<: *probe
    - name: Try the installer
      command: "{{ update }} --dry-run"
      register: plan
      <<: *probe
    - name: Show the plan
      debug: {msg: "{{ plan.stdout_lines + plan.stderr_lines }}"}
    - name: Check that the members may start empty
      assert:
        that: restore is defined or bootstrap | default(false) | bool or (playbook_dir ~ '/deployed') is not exists
        fail_msg: >-
          This cluster was deployed before, and none of these members has data.
          Give -e restore=BACKUP, or -e bootstrap=true to start it empty.
          If the cluster still runs, keep one of its members in cluster.toml and in --limit.
        quiet: true
      when: "'members' in group_names and with_data == []"
      run_once: true
    - meta: end_play
      when: ansible_check_mode
    - name: Take a backup before an upgrade
      command: znoded backup {{ playbook_dir | quote }}/before-upgrade.backup {{ login }}
      when: with_data != [] and with_data | reject('search', 'running.* program') | list == []
      run_once: true
      <<: *here
    - name: Install keys and revocations
      command: "{{ installer }}"
      when: plan.stdout is search('running.* files') and 'program' not in plan.stdout
    - name: Install and start
      vars: {key: "{{ lookup('file', identity) if backup and identity is defined else '' }}"}
      shell: cd {{ stage }} && trap 'rm identity' EXIT && cat >identity && {{ update }} {{ key and '--identity identity' }}
      args: {stdin: "{{ key or '-' }}"}
      when: "'running' not in plan.stdout or 'restore' in plan.stdout"
    - name: Mark the cluster as deployed
      copy: {content: "", dest: "{{ playbook_dir }}/deployed", force: false}
      run_once: true
      <<: *here
    - name: Wait for a leader
      command: znoded members --json {{ login }}
      register: membership
      until: "'\"leads\": true' in membership.stdout"
      failed_when: "'\"leads\": true' not in membership.stdout"
      run_once: true
      <<: [*here, &wait {retries: "{{ patience }}", delay: 1, changed_when: false}]
    - name: Check that the members were not changed by hand
      assert:
        that:
          - live_names | difference(groups.members + groups.removed) == []
          - inventory_hostname in live_names or 'has data' not in plan.stdout
        fail_msg: The cluster has {{ live_names | join(', ') }}. Correct cluster.toml, or use `znoded members`.
        quiet: true

- name: Change the members
  hosts: members
  <<: *play
  tasks:
    - &not_in_check {meta: end_play, when: ansible_check_mode}
    - name: Add or replace a member
      vars:
        was: "{{ live | selectattr('number', 'eq', number | int) | first | default({}) }}"
        replaces: "{{ was.peer | default(peer) != peer and 'has data' not in plan.stdout }}"
        line: server.{{ number }}={{ peer }}{{ ':observer' if role == 'learner' else '' }}{{ client and ';' ~ client }}
      command: znoded members {{ 'replace ' ~ number if replaces else 'add' }} {{ line | quote }} {{ login }}
      when: was == {} or [was.peer, was.role, was.client] != [peer, role, client or was.client]
      throttle: 1
      <<: [*here, &change {register: change, until: change.rc == 0, retries: 10, delay: 1}]
    - name: Wait until it has its role
      command: znoded members --json {{ login }}
      register: joined
      until: >-
        (joined.stdout | default('{}', true) | from_json).members | default([]) | selectattr('number', 'eq', number | int)
        | selectattr('phase', 'eq', role) | rejectattr('blocks') | list != []
      failed_when: joined.rc > 1
      when: change is changed or groups.removed != []
      <<: [*here, *wait]

- name: Remove deleted servers
  hosts: removed
  <<: *play
  tasks:
    - *not_in_check
    - name: Remove the member
      command: znoded members remove {{ number }} {{ login }}
      when: inventory_hostname is match('member')
      throttle: 1
      register: removal
      until: removal.rc == 0 or 'there is no member' in removal.stderr
      failed_when: removal.rc != 0 and 'there is no member' not in removal.stderr
      <<: [*here, {retries: 10, delay: 1}]
    - name: Stop the server, if its machine answers
      script: "{{ inventory_hostname }}/install.sh --remove"
      ignore_unreachable: true
      any_errors_fatal: false
    - name: Retire its bundle
      file: {path: "{{ playbook_dir }}/{{ inventory_hostname }}/{{ item }}", state: absent}
      loop: [znoded.toml, install.sh]
      <<: *here

- name: Update the running servers, one at a time
  hosts: proxies:members
  serial: 1
  <<: *play
  tasks:
    - *not_in_check
    - name: Wait until the cluster is healthy (to mend a sick server, run `systemctl stop znoded` there first)
      command: znoded status {{ login }}
      when: plan.stdout is search('running.* restart')
      <<: [*here, *wait, &healthy {register: status, until: status.rc == 0}]
    - name: Install, and restart if needed
      command: "{{ update }}"
      when: plan.stdout is search('running.* (configuration|restart)')
    - name: Wait until this server serves
      command: znoded status {{ login }} {{ '--hosts ' ~ address | quote if address else '' }}
      when: plan.stdout is search('stopped|restart')
      <<: [*here, *wait, *healthy]

- name: Finish
  hosts: members:proxies
  <<: *play
  tasks:
    - name: Delete the copies
      file: {path: "{{ stage }}", state: absent}
      <<: *probe
    - *not_in_check
    - *generate
    - name: Check the cluster
      command: znoded status {{ login }}
      run_once: true
      when: groups.members is subset(ansible_play_hosts_all)
      <<: [*here, *wait, *healthy]
